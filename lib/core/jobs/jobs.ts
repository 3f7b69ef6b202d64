import type { LockBackend } from '../backend';
import { LockUnavailableError } from '../errors';
import type { LockEngine } from '../lock-engine';
import type { LockedBy, TickSchedule, TickTimes } from '../locked-body';
import { callerClock, scheduleNow } from '../runtime/clock';
import { inAllCopies } from '../runtime/copies';
import { sleepUnlessAborted } from '../runtime/signals';
import { isoTime, tickAfter } from './ticks';

/** The `Jobs` of each `LockService`. A mock has none. */
export const jobsOf = inAllCopies('jobs', () => new WeakMap<object, Jobs>());

/** The in-memory backends of `nestlock/testing`. With these, a direct call of a job always runs. */
export const testBackends = inAllCopies('test backends', () => new WeakSet<object>());

/** The state that the scheduled jobs of one service share. */
export class Jobs {
  /** Checks whether the application's scheduler fires this method. Set at boot. */
  isScheduled: (method: object) => boolean = () => false;
  /** The tick that the next call of a job catches up, by key. Not an argument, since the call passes through other decorators. */
  readonly due = new Map<string, TickTimes>();
  /** For each job, the record at the last tick that was not done yet. */
  readonly seen = new WeakMap<LockedBy, string>();
  readonly #stopping = new AbortController();

  constructor(
    readonly engine: LockEngine,
    readonly backend: LockBackend,
    readonly warn: (message: string) => void,
  ) {}

  /** Whether the application has begun to shut down. */
  get isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  stop(): void {
    this.#stopping.abort();
  }

  /** Waits for `ms`, or until the application begins to shut down. Resolves with `false` in the second case. */
  async pause(ms: number): Promise<boolean> {
    await sleepUnlessAborted(callerClock, ms, this.#stopping.signal);
    return !this.isStopping;
  }

  /** Waits before a retry, for a tenth of the time `since` the first attempt. Resolves with `false` at shutdown, or if `until` is too close. */
  async backOff(since: number, until = Infinity): Promise<boolean> {
    const ms = Math.min(Math.max((scheduleNow() - since) / 10, 250), 5_000);
    return scheduleNow() + ms + 250 < until && this.pause(ms);
  }

  /**
   * Reports the ticks that a job has missed up to now, and resolves with the latest one if it is still due. Retries during an outage.
   * Resolves with `undefined` unless the store has the record of an earlier tick of this schedule.
   */
  async findMissed(key: string, job: LockedBy, schedule: TickSchedule, catchUp = 0) {
    const now = scheduleNow();
    // Give other instances time to record a tick that has just fired, before reporting it as missed.
    if (!catchUp) await this.pause((schedule.tickAt(now)?.time ?? 0) + 2_000 - now);
    let record;
    while (!record && !this.isStopping) {
      record = await this.engine
        .request(key, (backend, storeKey) => backend.recall!(storeKey))
        .catch(async (error: unknown) => {
          if (!(error instanceof LockUnavailableError) && !this.isStopping) throw error;
          await this.backOff(now);
        });
    }
    const first = tickAfter(schedule, record?.began);
    if (first === undefined || first > now) return undefined;
    const tick = schedule.lastTick(now);
    const isDue = scheduleNow() < Math.min(tick.next, tick.time + catchUp);
    if (isDue && first >= tick.time) return tick;
    const ticks = first < tick.time ? `ticks from ${isoTime(first)} to` : 'tick of';
    const remedy = isDue ? 'Only the last one is caught up.' : 'If you still need that run, start it manually.';
    this.warn(
      `${job.where} has missed its ${ticks} ${isoTime(tick.time)}: the store has no record of a run. ${remedy}`,
    );
    if (!isDue) this.engine.tickEnded(key, job, { scheduledAt: tick.time, duration: 0, outcome: 'missed' });
    return isDue ? tick : undefined;
  }
}
