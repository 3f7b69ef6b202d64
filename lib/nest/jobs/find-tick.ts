// Decides which tick a call of a job belongs to. The scheduler passes no arguments, so the time of the call is the main evidence.
import type { ModulesContainer } from '@nestjs/core';
import { type Jobs, jobsOf } from '../../core/jobs/jobs';
import { MAX_SKEW, type TickTimes } from '../../core/jobs/tick';
import { scheduleNow } from '../../core/runtime/clock';
import type { Locks, LockServiceRef } from '../container/lock-service-ref';
import { classesWith } from '../container/provided-instances';
import type { Job, MethodCall } from '../methods/locked-method';
import { lockedMethodsOf } from '../methods/method-locks';
import { type Schedule, schedulerOf } from './schedule';

/** A call of a method with `@OncePerTick`. */
export interface JobCall extends Pick<MethodCall, 'self' | 'locks'> {
  readonly key: string;
  readonly job: Job;
  /** The method, with all decorators applied. */
  readonly method: object;
  readonly schedule: Schedule;
  /** `undefined` if the service is a mock. */
  readonly jobs: Jobs | undefined;
  /** Whether the locks are in an in-memory backend of `nestlock/testing`. */
  readonly isTest: boolean;
  readonly now: number;
}

/** The tick of a call, and how the call came about. */
interface FoundTick {
  readonly times: TickTimes;
  /** Whether `catchUpJobs` made the call. */
  readonly isCatchUp: boolean;
  /** Whether the same object has already been called for this tick. */
  readonly isRepeat: boolean;
  /** Whether the application's own code made the call, since the scheduler cannot have made it. */
  readonly isDirect: boolean;
}

/** For each object with jobs, the last tick that each job was called for. */
const lastTicks = new WeakMap<object, Map<Job, { readonly key: string; readonly time: number }>>();

/** Records what `findTick` must know about the application: when it has started, and which jobs its scheduler fires. */
export function prepareJobs(modules: ModulesContainer, ref: LockServiceRef, locks: Locks | undefined): void {
  for (const method of [...classesWith(modules, ref)].flatMap(lockedMethodsOf))
    for (const { job, instance } of method.locks)
      if (ref.service && instance === ref.instance) job?.firedAt.set(ref.service, scheduleNow());
  const jobs = jobsOf.get(locks!);
  if (jobs) jobs.isScheduled = schedulerOf(modules);
}

/** Returns the tick of a call, or `undefined` if the call is outside the schedule. Records the call, so call it only once. */
export function findTick(call: JobCall): FoundTick | undefined {
  const { job, locks, schedule, now } = call;
  const [current, due] = [schedule.tickAt(now), takeDue(call)];
  const times = due && now < due.next && current?.time !== due.next ? due : current;
  const isInterval = !schedule.isAligned && job.period === undefined;
  const firedAt = job.firedAt.get(locks) ?? -Infinity;
  if (!times || (isInterval && isBetweenTicks(job, locks, now, times.period))) return undefined;
  const isCatchUp = times === due;
  const isRepeat = checkAndMarkCalled(call, times);
  // The scheduler fires each tick once, and none before the boot.
  const isEarly = times.time < firedAt + (isInterval ? times.tolerance : 0);
  const isUnscheduled = hasNoScheduler(call);
  return { times, isCatchUp, isRepeat, isDirect: !isCatchUp && (isRepeat || isEarly || isUnscheduled) };
}

/** Returns the tick that `catchUpJobs` has left for this call, if any, and removes it. */
function takeDue({ jobs, key }: JobCall): TickTimes | undefined {
  const due = jobs?.due.get(key);
  jobs?.due.delete(key);
  return due;
}

/** Records the tick for the call's object, and returns whether that object had been called for it before. */
function checkAndMarkCalled({ self, job, key }: JobCall, { time, tolerance }: TickTimes): boolean {
  const last = lastTicks.get(self)?.get(job);
  if (last?.key === key && last.time > time - tolerance) return true;
  lastTicks.set(self, (lastTicks.get(self) ?? new Map()).set(job, { key, time }));
  return false;
}

/** Checks whether nothing fires the job. With `period`, the application may have its own scheduler. */
function hasNoScheduler({ jobs, job, method, isTest }: JobCall): boolean {
  return jobs?.isScheduled(method) === false && (isTest || job.period === undefined);
}

/** Checks whether a call of an `@Interval` job is manual. A timer never fires early, so a call long before its next firing cannot be a tick. */
function isBetweenTicks({ firedAt }: Job, locks: Locks, now: number, interval: number): boolean {
  const elapsed = now - (firedAt.get(locks) ?? -Infinity);
  if (elapsed < interval - MAX_SKEW) return elapsed > MAX_SKEW;
  firedAt.set(locks, now);
  return false;
}
