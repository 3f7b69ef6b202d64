// Reads the `SchedulerRegistry` of `@nestjs/schedule`. A test may replace the registry with a stub, in which any member
// can be missing or return anything.
import { types } from 'node:util';

/** The public API of `CronJob`. */
export interface CronJob {
  readonly cronTime?: { readonly source: unknown };
  readonly isActive?: boolean;
  readonly isCallbackRunning?: boolean;
  readonly waitForCompletion?: boolean;
  lastDate?(): Date | null;
}

interface Registry {
  getCronJobs?(): unknown;
  getIntervals?(): unknown;
  getTimeouts?(): unknown;
}

/** A provider in Nest's container. */
export interface Provider {
  readonly name: unknown;
  readonly instance: unknown;
}

export function isRegistry({ name }: Provider): boolean {
  return name === 'SchedulerRegistry';
}

/** Returns the registry's cron jobs, by name. */
export function cronJobsOf({ instance }: Provider): ReadonlyMap<string, CronJob> {
  const jobs = (instance as Registry | undefined)?.getCronJobs?.();
  return types.isMap(jobs) ? (jobs as Map<string, CronJob>) : new Map();
}

export function countIntervals({ instance }: Provider): number {
  const names = (instance as Registry | undefined)?.getIntervals?.();
  return Array.isArray(names) ? names.length : 0;
}

/** Checks whether the registry has any cron job, interval or timeout. */
export function hasTimers(registry: Provider): boolean {
  if (cronJobsOf(registry).size > 0 || countIntervals(registry) > 0) return true;
  const timeouts = (registry.instance as Registry | undefined)?.getTimeouts?.();
  return Array.isArray(timeouts) && timeouts.length > 0;
}

/** Returns when the job's timer last fired, as a Unix timestamp, or 0. */
export function lastFiredAt(job: CronJob): number {
  const date = job.lastDate?.();
  return types.isDate(date) ? date.getTime() : 0;
}
