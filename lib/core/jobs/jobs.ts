import type { LockBackend } from '../backend';
import { canRemember } from '../capabilities';
import { LockUnavailableError } from '../errors';
import type { TickEnd } from '../holding/events';
import { resolveCall, type Settings } from '../input/options';
import type { LeaseSections } from '../lease-sections';
import type { LockEngine } from '../lock-engine';
import type { LockedBy } from '../locked-body';
import type { Once, OnceArguments } from '../once/once';
import { callerClock, scheduleNow } from '../runtime/clock';
import { inAllCopies } from '../runtime/copies';
import { type SleepOptions, sleepUnlessAborted } from '../runtime/signals';
import type { Timers } from './find-tick';
import { isoTime, type Tick, tickAfter, type TickSchedule, type TickTimes } from './tick';
import { markerCall, TickCall, type TickRecord } from './tick-record';

/** The `Jobs` of each `LockService`. A mock has none. */
export const jobsOf = inAllCopies('jobs', () => new WeakMap<object, Jobs>());

/** The in-memory backends of `nestlock/testing`. With these, a direct call of a job runs at any time. */
export const testBackends = inAllCopies('test backends', () => new WeakSet<object>());

const START_IT = 'If you still need that run, start it manually.';
const MAY_BE_RUNNING = 'The run may still be in progress on another instance.';

/** The state that the scheduled jobs of one service share. */
export class Jobs {
  /** Returns the timers with which the application's schedulers call this method of this object. Set by `LockModule`. */
  timersOf: (method: object, self: object, period?: number) => Timers = () => ({ count: 0, firedAt: 0 });
  /** Called by the decorators of a copy of 0.3.0 in this process. */
  readonly isScheduled = (method: object): boolean => this.timersOf(method, this).count > 0;
  /** When the application's modules were initialised, as a Unix timestamp. */
  bootedAt = 0;
  /** Whether a lifecycle hook of the boot may still be running. */
  isBooting = false;
  /** The tick that the next call of a job catches up, by key. Not an argument, since the call passes through other decorators. */
  readonly due = new Map<string, TickTimes>();
  /** For each job, the record at the last tick that was not done yet. */
  readonly seen = new WeakMap<LockedBy, string>();
  readonly #stopping = new AbortController();

  constructor(
    readonly once: Once,
    private readonly leased: LeaseSections,
    readonly engine: LockEngine,
    readonly backend: LockBackend,
    private readonly settings: Settings,
    readonly warn: (message: string) => void,
  ) {}

  /** Whether the application has begun to shut down. */
  get isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  /** Whether the locks are in an in-memory backend of `nestlock/testing`. */
  get isTest(): boolean {
    return testBackends.has(this.backend);
  }

  stop(): void {
    this.#stopping.abort();
  }

  /** Waits for `ms`, or until the application begins to shut down. Resolves with `false` in the second case. */
  async pause(ms: number, options?: SleepOptions): Promise<boolean> {
    await sleepUnlessAborted(callerClock, ms, this.#stopping.signal, options);
    return !this.isStopping;
  }

  /** Waits before a retry, for a tenth of the time `since` the first attempt. Resolves with `false` at shutdown, or if `until` is too close. */
  async backOff(since: number, until = Infinity): Promise<boolean> {
    const ms = Math.min(Math.max((scheduleNow() - since) / 10, 250), 5_000);
    return scheduleNow() + ms + 250 < until && this.pause(ms);
  }

  /** Returns the access to the tick's record or, on a backend without records, to its marker lock. */
  recordOf({ keys, optionsOf }: OnceArguments<unknown>, tick: Tick): TickRecord {
    const { engine, backend } = this;
    if (canRemember(backend))
      return new TickCall(this.once.recordsOf(keys, 'once()', optionsOf), tick, engine.clock, this.isTest);
    const key = keys[0]!;
    const inspect = (marker: string) => engine.request(marker, (_, storeKey) => backend.inspect!(storeKey));
    return markerCall(key, tick, {
      set: async (marker, minHold) => {
        const options = { ...resolveCall('tryAcquire', { minHold }, this.settings), isJob: true, isMarker: true };
        await (await this.leased.acquire([marker], options, { isQuiet: true })).release();
      },
      isHeld:
        backend.inspect &&
        (async (marker) => (await engine.traceFailure(key, optionsOf, inspect(marker))).holders.length > 0),
    });
  }

  /** Publishes the outcome of a tick. */
  publish(key: string, { template }: LockedBy, end: TickEnd): void {
    this.engine.holdContext.events.tickEnded(this.settings.prefix + key, template, end);
  }

  /**
   * Reports the ticks that a job has missed up to now, and resolves with the latest one if it is still due. Retries during an outage.
   * Resolves with `undefined` unless the store has the record of an earlier tick of this schedule.
   */
  async findMissed(key: string, job: LockedBy, schedule: TickSchedule, catchUp = 0) {
    const now = scheduleNow();
    // Give other instances time to record a tick that has just fired, before reporting it as missed.
    if (!catchUp) await this.pause((schedule.tickAt(now)?.time ?? 0) + 2_000 - now);
    const first = await this.#firstUnrecorded(key, schedule, now);
    if (first === undefined) return undefined;
    const tick = schedule.lastTick(now);
    const isDue = scheduleNow() < Math.min(tick.next, tick.time + catchUp);
    if (isDue && first >= tick.time) return tick;
    if (!isDue && this.backend.inspect) {
      // With `takeover`, a run in progress has no record yet.
      while ((await this.#read(key, (backend, storeKey) => backend.inspect!(storeKey)))?.holders.length)
        if (!(await this.backOff(now, tick.next))) return undefined;
      if ((await this.#firstUnrecorded(key, schedule, now)) === undefined) return undefined;
    }
    const ticks = first < tick.time ? `ticks from ${isoTime(first)} to` : 'tick of';
    const remedy = isDue ? 'Only the last one is caught up.' : this.backend.inspect ? START_IT : MAY_BE_RUNNING;
    this.warn(
      `${job.where} has missed its ${ticks} ${isoTime(tick.time)}: the store has no record of a run. ${remedy}`,
    );
    if (!isDue) this.publish(key, job, { scheduledAt: tick.time, duration: 0, outcome: 'missed' });
    return isDue ? tick : undefined;
  }

  /** Resolves with the tick after the recorded one, if that tick is not later than `now`. */
  async #firstUnrecorded(key: string, schedule: TickSchedule, now: number): Promise<number | undefined> {
    const first = tickAfter(schedule, (await this.#read(key, (backend, storeKey) => backend.recall!(storeKey)))?.began);
    return first !== undefined && first <= now ? first : undefined;
  }

  /** Retries a request during an outage. Resolves with `undefined` at shutdown. */
  async #read<T>(key: string, request: (backend: LockBackend, storeKey: string) => Promise<T>): Promise<T | undefined> {
    for (const since = scheduleNow(); !this.isStopping; await this.backOff(since)) {
      try {
        return await this.engine.request(key, request);
      } catch (error) {
        if (!(error instanceof LockUnavailableError) && !this.isStopping) throw error;
      }
    }
    return undefined;
  }
}
