import { inspect } from 'node:util';
import type { OnApplicationBootstrap } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { canRemember } from '../../core/capabilities';
import { type Jobs, jobsOf } from '../../core/jobs/jobs';
import { MAX_SKEW } from '../../core/jobs/tick';
import type { LockServiceRef } from '../container/lock-service-ref';
import { loggerOf } from '../container/nest-copies';
import { instancesWith, parent } from '../container/provided-instances';
import type { LockedMethod } from '../methods/locked-method';
import { lockedMethodsOf } from '../methods/method-locks';
import { cronOptionsOf, scheduleOf } from './schedule';

/** A method with `@OncePerTick`, and its object. */
interface JobMethod {
  readonly self: object;
  readonly method: object;
  readonly locked: LockedMethod;
}

/**
 * Looks for the ticks that the application's cron jobs have missed, in the background. Starts after the hook `onApplicationBootstrap` of
 * the root module's class, which is the last hook that Nest calls at boot.
 */
export function catchUpJobs(
  modules: ModulesContainer,
  ref: LockServiceRef,
  root: Partial<OnApplicationBootstrap>,
): void {
  const jobs = jobsOf.get(ref.service!);
  const found: JobMethod[] = [];
  for (const { instance: self, isSingleton } of instancesWith(modules, ref))
    for (const { method, locks } of isSingleton ? lockedMethodsOf(parent(self)!) : [])
      for (const locked of locks)
        if (locked.job && locked.instance === ref.instance) found.push({ self, method, locked });
  if (found.length === 0 || !jobs || !canRemember(jobs.backend)) return;
  const own = root.onApplicationBootstrap?.bind(root);
  root.onApplicationBootstrap = async (): Promise<void> => {
    await own?.();
    const keys = new Set<string>(); // a class can have several instances
    for (const each of found)
      catchUp(jobs, each, keys).catch((error: unknown) =>
        loggerOf('DistributedLock', String).error(`${each.locked.where} has failed to catch up: ${inspect(error)}`),
      );
  };
}

async function catchUp(jobs: Jobs, { self, method, locked }: JobMethod, keys: Set<string>): Promise<void> {
  const { period, catchUp: window } = locked.job!;
  const schedule = scheduleOf(method, locked.where, period);
  if (!schedule.isAligned || (!window && schedule.gap(2) <= MAX_SKEW)) return;
  if (!(await jobs.pause(cronOptionsOf(method)?.initialDelay ?? 0)) || !jobs.isScheduled(method)) return;
  const key = locked.keyOf(self, []) as string;
  if (keys.size === keys.add(key).size) return;
  const tick = await jobs.findMissed(key, locked, schedule, window);
  if (!tick || jobs.isStopping || !jobs.isScheduled(method)) return;
  jobs.due.set(key, tick);
  await (self as Record<PropertyKey, () => unknown>)[locked.property]!();
}
