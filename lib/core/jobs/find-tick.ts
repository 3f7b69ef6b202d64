// Decides which tick a call of a job belongs to, and who made the call. An origin decides whether a call is
// retried and what is reported. Only the job's lock and its record decide whether a call of a tick runs.
//
// A call within five minutes after a tick belongs to that tick, unless a request makes it. With `period`, every call
// does. So does a late timer's call or a catch-up. Any other call takes only the job's lock, and is neither recorded
// nor retried. A request waits for that lock.
import { MAX_SKEW, type Origin, type TickSchedule, type TickTimes } from './tick';

/** The timers that call a job on one object. */
export interface Timers {
  /** More than one if the application imports `ScheduleModule.forRoot()` twice. */
  readonly count: number;
  /** When a matching `CronJob` last fired, as a Unix timestamp, or 0. */
  readonly firedAt: number;
  /** Whether such a job is calling its callback. `CronJob.fireOnTick()` does so without changing `firedAt`. */
  readonly isFiring?: boolean;
}

/** The facts about one call. Times are Unix timestamps. */
export interface JobCall {
  readonly key: string;
  readonly now: number;
  readonly bootedAt: number;
  readonly schedule: TickSchedule;
  /**
   * How a timer's call is recognised. Anything may schedule a job with `period`, so `'unknown'` expects one
   * call per tick.
   */
  readonly timer: 'cron' | 'interval' | 'unknown';
  readonly timers: Timers;
  /** The tick that a catch-up has left for this call. */
  readonly due?: TickTimes | undefined;
  /** Whether the boot, a request or a test waits for the call. */
  readonly isAwaited: boolean;
}

/** The calls of one job on one object. */
export class JobHistory {
  /** The last tick that the job was called for. */
  #last: { readonly key: string; readonly time: number } | undefined;
  /** When the timer of an `@Interval` job was last due. */
  #dueAt: number | undefined;
  /** How many timers have called the job for the current tick. No timer is due at boot. */
  #calls = Infinity;

  /**
   * Returns the tick and the origin of a call, or `undefined` if the call is outside the schedule.
   * Call it once per call.
   */
  findTick(call: JobCall): (TickTimes & { readonly origin: Origin }) | undefined {
    const { key, due } = call;
    const times = this.#timesOf(call);
    if (!times) return undefined;

    const isNew = this.#isNew(key, times);
    if (isNew && call.timer !== 'interval') this.#calls = 0;

    const origin = times === due ? 'catch-up' : this.#originOf(call, times, isNew);
    if (isNew || origin === 'scheduler') this.#last = { key, time: times.time };
    return { ...times, origin };
  }

  /** Returns the tick that a catch-up has left, the current tick, or the tick of a late timer, in that order. */
  #timesOf(call: JobCall): TickTimes | undefined {
    const { now, due } = call;
    const current = call.timer === 'interval' ? this.#intervalTick(call) : call.schedule.tickAt(now);
    const isCatchUp = due && now < due.next && current?.time !== due.next;
    if (isCatchUp) return due;
    return current ?? this.#lateTick(call);
  }

  /** Decides who made a call that is not a catch-up, and counts the call if a timer made it. */
  #originOf({ timer, timers, isAwaited, bootedAt }: JobCall, { time, tolerance }: TickTimes, isNew: boolean): Origin {
    const hasFired = timers.firedAt > time - tolerance || (timers.isFiring && bootedAt <= time);
    const isTimerDue = this.#calls < timers.count && (timer !== 'cron' || hasFired);
    if (isTimerDue && !isAwaited) {
      const isFirstTimer = this.#calls === 0;
      this.#calls++;
      return isFirstTimer ? 'scheduler' : 'duplicate';
    }

    if (!isNew) return 'repeat';
    return isTimerDue ? 'awaited' : 'direct';
  }

  /** Checks whether the job has not been called for this tick yet. */
  #isNew(key: string, { time, tolerance }: TickTimes): boolean {
    return this.#last?.key !== key || this.#last.time <= time - tolerance;
  }

  /**
   * Returns the last tick if its timer has only just fired, as in a process that was frozen, and has not
   * called the job yet.
   */
  #lateTick({ key, now, bootedAt, schedule, timers }: JobCall): TickTimes | undefined {
    if (timers.firedAt < now - MAX_SKEW) return undefined;

    const last = schedule.lastTick(now);
    const isPending = this.#isNew(key, last) || this.#calls < timers.count;
    const hasFired = bootedAt <= last.time && last.time <= timers.firedAt;
    return isPending && hasFired ? last : undefined;
  }

  /**
   * Returns the tick of an `@Interval` job. A timer never fires early, so a call long before the next firing
   * belongs to no tick.
   */
  #intervalTick({ now, bootedAt, schedule }: JobCall): TickTimes | undefined {
    const tick = schedule.lastTick(now);
    const elapsed = now - (this.#dueAt ?? bootedAt);

    const isTimerDue = elapsed >= Math.max(tick.tolerance, tick.period - MAX_SKEW);
    if (isTimerDue) {
      this.#dueAt = now;
      this.#calls = 0;
    }

    const isBetweenTicks = elapsed > MAX_SKEW && elapsed < tick.period - MAX_SKEW;
    return isBetweenTicks ? undefined : tick;
  }
}
