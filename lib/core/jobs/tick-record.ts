// Deduplicates the ticks of a scheduled job. The job's lock only prevents overlap. A second entry in the store says
// which tick has started: the record of `once`, or a marker lock if the store has no records. Both identify the tick by
// its scheduled time, which is the same on all instances. Clock skew, a slow store or a paused process therefore cannot
// make one tick look like the next.
import type { Holding } from '../backend';
import { LockConfigError, LockTimeoutError } from '../errors';
import type { Hold } from '../holding/hold';
import type { JobEvent } from '../holding/events';
import { OnceCall, type OnceRecords } from '../once/once-call';
import { type Clock, isFake, MAX_TIMER_MS, scheduleNow } from '../runtime/clock';
import { isoTime, isWatched, MAX_SKEW, type Tick, tickAfter } from './tick';

/** The longest time for which a short run keeps its lock, in ms. */
export const MAX_MIN_HOLD = 5_000;

/**
 * The shortest time for which a marker outlasts the next tick, in ms. It covers the three requests of a call that has
 * to wait behind a burst in ZooKeeper, with the default `commandTimeout`.
 */
const MIN_MARKER_MARGIN = 15_000;

/** How long the record of a watched job outlives its next tick, in ms, as evidence of missed ticks: 31 days. */
const EVIDENCE_RETENTION = 31 * 86_400_000;

const UNCONFIRMED =
  'the store failed while it recorded the tick, which now counts as done. Check whether another instance has run it.';

const NO_EVIDENCE =
  'the store has no record of an earlier tick, so nestlock cannot tell whether another instance has run it.';

/** Reads and writes the record or marker of one tick. */
export interface TickRecord extends Pick<OnceCall, 'isDone' | 'tryBegin' | 'rememberUnder'> {
  /** The outcome of the call if the tick counts as done. */
  outcome: JobEvent['outcome'];
  /** Why the tick counts as done although it may not have run. */
  readonly doubt?: string | undefined;
  /** The record at the start of this call. */
  readonly before?: number | undefined;
  /** Whether a run in progress is invisible to `isDone`. */
  readonly hidesRuns: boolean;
  /**
   * Whether the tick is so old that a missing record proves nothing.
   * The tick then only runs after the record of an earlier tick.
   */
  isLate?: boolean;
  /** Checks whether `catchUp` applies to this tick, according to the last record that was read. */
  isDue(): boolean;
}

/**
 * One call of a job, on a backend with records.
 * The record holds the time of the last tick, on the clock of its instance.
 */
export class TickCall extends OnceCall implements TickRecord {
  outcome: TickRecord['outcome'] = 'skipped';
  doubt: string | undefined;
  before: number | undefined;
  isLate = false;
  readonly hidesRuns: boolean;
  #began: number | undefined;
  /** Whether this call may have recorded the tick. */
  #hasWritten = false;

  constructor(
    memory: OnceRecords,
    private readonly tick: Tick,
    clock: Clock,
    private readonly isTest: boolean,
  ) {
    const evidence = tick.schedule && isWatched(tick) ? Math.max(tick.catchUp ?? 0, EVIDENCE_RETENTION) : 0;
    super(memory, tick.next - tick.time + evidence, clock);
    this.hidesRuns = tick.takeover || memory.isTransactional;
    if (!tick.takeover) this.failure = 'The job was not run, since the store did not record its tick';
  }

  isDue(): boolean {
    return Boolean(this.tick.catchUp) && tickAfter(this.tick.schedule!, this.#began) !== undefined;
  }

  override async isDone(holding?: Holding): Promise<boolean> {
    const { time, tolerance, period, catchUp = 0 } = this.tick;
    // A full cache evicts only old records, and those of earlier ticks do not prevent a run.
    const { began = -Infinity } = await this.memory.recall(holding, false);
    const isInFuture = began > scheduleNow() + period + 2 * MAX_SKEW;
    if (isInFuture) throw clockError(began);
    this.before ??= began;
    this.#began = began;

    const isRecorded = began > time - tolerance;
    if (isRecorded) return this.#hasWritten ? this.#skip('missed', UNCONFIRMED) : true;

    // If the record has changed during the wait for the lock, this tick fell during a successful run.
    const hasChanged = began > this.before;
    if (hasChanged && scheduleNow() >= time + catchUp) return this.#skip('overlapped');
    if (this.isLate && !this.isDue()) return this.#skip('missed', NO_EVIDENCE);

    // An early run delays the next one, so that the average is one run per period.
    this.madeAt = Math.max(time, began + period);
    return false;
  }

  /** Records a tick without takeover before its run, so that a failed or crashed run counts too. */
  override async tryBegin(holding: Holding, hold: Hold): Promise<boolean> {
    if (await this.isDone(holding)) return false;
    if (this.tick.takeover) return true;

    this.#hasWritten = !this.memory.isTransactional;
    await super.rememberUnder(hold, holding, this.clock);
    this.#keepLock(hold);
    return true;
  }

  override async rememberUnder(...args: Parameters<OnceCall['rememberUnder']>): Promise<void> {
    if (this.tick.takeover) await super.rememberUnder(...args);
  }

  /**
   * Keeps the job's lock after a short run, at most until halfway to the next tick. If Redis restarts without its
   * latest writes, the process restores its locks, but not the record. Only the lock then keeps an instance that fires
   * late from repeating the tick.
   */
  #keepLock(hold: Hold): void {
    // In a test, the next call may follow at once.
    if (isFake(setTimeout) || this.isTest) return;

    const halfway = (this.tick.time + this.tick.next) / 2;
    hold.keepFor(Math.min(MAX_MIN_HOLD, halfway - scheduleNow()));
  }

  /** Notes why the job does not run. Returns `true`, the result of `isDone`. */
  #skip(outcome: TickRecord['outcome'], doubt?: string): true {
    this.outcome = outcome;
    this.doubt = doubt;
    return true;
  }
}

/** The requests for a marker lock. `isHeld` is `undefined` if the store does not support inspection. */
interface Markers {
  /** Acquires the marker for `minHold` ms. @throws LockTimeoutError if it is held */
  set(key: string, minHold: number): Promise<void>;
  readonly isHeld: ((key: string) => Promise<boolean>) | undefined;
}

/**
 * Returns one call of a job, on a backend without records.
 * Each tick has its own marker, so a stale marker never blocks the next tick.
 */
export function markerCall(key: string, { time, next, period }: Tick, markers: Markers): TickRecord {
  const start = period ? time - (time % period) : time;
  const marker = `${key}@${isoTime(start)}`;

  // A late timer belongs to this tick until the next one, so the marker must outlast that tick.
  const untilNext = next - time;
  const skewMargin = period || Math.min(untilNext, MAX_SKEW);
  const margin = Math.max(skewMargin, MIN_MARKER_MARGIN);
  const minHold = Math.min(untilNext + margin, MAX_TIMER_MS);

  return {
    outcome: 'skipped',
    hidesRuns: !markers.isHeld,
    isDue: () => false,
    isDone: async () => markers.isHeld?.(marker) ?? false,
    async tryBegin() {
      try {
        await markers.set(marker, minHold);
        return true;
      } catch (error) {
        if (error instanceof LockTimeoutError) return false; // another call has set the marker
        throw error;
      }
    },
    rememberUnder: () => Promise.resolve(),
  };
}

function clockError(recorded: number): Error {
  return new LockConfigError(
    `The job was not run, because its last tick is recorded for ${isoTime(recorded)}, which is in the future. ` +
      'Correct the clocks of your instances. ' +
      "If this instance's clock is right, delete the record with locks.forget(key).",
  );
}
