import type { LockError } from '../errors';

/** The longest supported difference between the clocks of two instances, and the longest delay of a timer, in ms. */
export const MAX_SKEW = 300_000;

/** The options of `@OncePerTick` that the core reads. They reach `Tick` unchanged. Durations are in ms. */
export interface TickPolicy {
  /** Whether a failed or crashed run is repeated. */
  readonly takeover: boolean;
  /** How long the tick stays due. Needs `Tick.schedule`. */
  readonly catchUp?: number | undefined;
}

/**
 * Who has called a job for a tick. Only `scheduler` and `catch-up` are retried. All are recorded, except `direct` and
 * `repeat` in tests.
 *
 * - `scheduler`: the first call after the timer. For `@Cron`, `CronJob.lastDate()` or `isCallbackRunning` shows the
 *   timer, and for `@Interval`, a full interval. With `period`, the timer is assumed. A late timer counts if
 *   `lastDate()` is at most five minutes old, and the tick was after the boot.
 * - `catch-up`: the tick that the boot has left for the job's key.
 * - `duplicate`: one further call for each further scheduler or alias of the provider. Warns once.
 * - `awaited`: a timer is due, but the call is in an open request (not `@Interval`), in the boot (not `@Cron`), or from
 *   a test's timer (only `period`).
 * - `direct`: no timer is due. Warns if skipped.
 * - `repeat`: like `direct`, after another call of this tick on the same object. Publishes no event unless it runs.
 */
export type Origin = 'scheduler' | 'catch-up' | 'duplicate' | 'awaited' | 'direct' | 'repeat';

/** The tick that a call of a scheduled job belongs to. Times are Unix timestamps, and durations are in ms. */
export interface Tick extends TickPolicy {
  readonly time: number;
  /** The time of the next tick. */
  readonly next: number;
  /** A run that was recorded less than this before `time` counts as a run of this tick. */
  readonly tolerance: number;
  /** The interval of a job whose instances fire at different times, or 0 for a cron expression. */
  readonly period: number;
  /** The cron schedule, if the job has one. */
  readonly schedule?: TickSchedule | undefined;
  readonly origin: Origin;
  /** Called before a run that was retried or is caught up. */
  onLateStart?(isCatchUp: boolean): void;
}

export type TickTimes = Pick<Tick, 'time' | 'next' | 'tolerance' | 'period'>;

/** When a job is due. The arguments are Unix timestamps. */
export interface TickSchedule {
  /** Returns the tick that a call at this time belongs to, or `undefined` for a manual call. */
  tickAt(now: number): TickTimes | undefined;
  /** Returns the last tick up to this time. The schedule must have one. */
  lastTick(now: number): TickTimes;
}

/**
 * Checks whether a tick that does not run needs a warning. Without `catchUp`, a frequent job simply runs again soon.
 */
export function isWatched({ time, next, catchUp }: Tick): boolean {
  return Boolean(catchUp) || next - time > MAX_SKEW;
}

/**
 * Checks whether this is the first call of its tick on this instance. A later call reports an outcome only if it runs.
 */
export function isFirstCall({ origin }: Tick): boolean {
  return origin !== 'repeat' && origin !== 'duplicate';
}

/** Checks whether the error of a job that has not started is a failure of the store. */
export function isOutage(error: unknown): boolean {
  const code = (error as LockError | null)?.code;
  return code === 'LOCK_UNAVAILABLE' || code === 'LOCK_LOST' || code === 'LOCK_TRANSACTION';
}

/** Returns the tick after the recorded one, or `undefined` if there is no record of a tick of this schedule. */
export function tickAfter(schedule: TickSchedule, began = -Infinity): number | undefined {
  if (began === -Infinity) return undefined;
  const recorded = schedule.tickAt(began);
  return recorded?.time === began ? recorded.next : undefined;
}

export function isoTime(time: number): string {
  return new Date(time).toISOString();
}
