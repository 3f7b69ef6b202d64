import { inspect } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { type Jobs, jobsOf } from '../../core/jobs/jobs';
import { MAX_SKEW } from '../../core/jobs/ticks';
import { canRemember } from '../../core/once';
import type { LockServiceRef } from '../container/lock-service-ref';
import { loggerOf } from '../container/nest-copies';
import { instancesWith, parent } from '../container/provided-instances';
import type { LockedMethod } from '../methods/locked-method';
import { lockedMethodsOf } from '../methods/method-locks';
import { cronOptionsOf, scheduleOf, schedulerOf } from './schedule';

/** Looks for the ticks that the application's cron jobs have missed, in the background. Call it when the application has booted. */
export function catchUpJobs(modules: ModulesContainer, ref: LockServiceRef): void {
  const jobs = jobsOf.get(ref.service!);
  if (!jobs) return;
  jobs.isScheduled = schedulerOf(modules);
  if (!canRemember(jobs.backend)) return;
  const keys = new Set<string>(); // a class can have several instances
  for (const { instance, isSingleton } of instancesWith(modules, ref))
    for (const { method, locks } of isSingleton ? lockedMethodsOf(parent(instance)!) : [])
      for (const locked of locks.filter(({ job, instance: name }) => job && name === ref.instance))
        catchUp(jobs, { self: instance, method, locked }, keys).catch((error: unknown) =>
          loggerOf('DistributedLock', String).error(`${locked.where} has failed to catch up: ${inspect(error)}`),
        );
}

async function catchUp(
  jobs: Jobs,
  { self, method, locked }: { self: object; method: object; locked: LockedMethod },
  keys: Set<string>,
): Promise<void> {
  const { takeover, period, catchUp: window } = locked.job!;
  const schedule = scheduleOf(method, locked.where, period);
  if (!schedule.isAligned || (!window && schedule.gap(2) <= MAX_SKEW)) return;
  if (!(await jobs.pause(cronOptionsOf(method)?.initialDelay ?? 0)) || !jobs.isScheduled(method)) return;
  const key = locked.keyOf(self, []) as string;
  if (keys.size === keys.add(key).size) return;
  const tick = await jobs.findMissed(key, locked, schedule, window);
  if (!tick || jobs.isStopping || !jobs.isScheduled(method)) return;
  jobs.due.set(key, { ...tick, takeover, isCatchUp: true });
  await (self as Record<PropertyKey, () => unknown>)[locked.property]!();
}
