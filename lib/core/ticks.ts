// Deduplicates the ticks of a scheduled job. The job's lock only prevents overlap. A second entry in the store says which tick has started:
// the record of `once`, or a marker lock if the store has no records. Both identify the tick by its scheduled time, which is the same on
// all instances. Clock skew, a slow store or a paused process therefore cannot make one tick look like the next.
import type { Holding } from './backend';
import { LockConfigError } from './errors';
import type { Hold } from './holding/hold';
import type { Lock } from './lock';
import type { Tick } from './locked-body';
import { OnceCall, type OnceRecords } from './once';
import { type Clock, isFake, MAX_TIMER_MS, scheduleNow } from './runtime/clock';

/** The longest supported difference between the clocks of two instances, and the longest delay of a timer, in ms. */
export const MAX_SKEW = 300_000;

/** The longest time for which a short run keeps its lock, in ms. */
const MAX_MIN_HOLD = 5_000;

/** One call of a job, on a backend with records. The record holds the time of the last tick, on the clock of its instance. */
export class TickCall extends OnceCall {
  /** The record at the start of this call. */
  #before: number | undefined;

  constructor(
    memory: OnceRecords,
    private readonly tick: Tick,
    clock: Clock,
  ) {
    super(memory, tick.next - tick.time, clock);
    if (!tick.takeover) this.failure = 'The job was not run, since the store did not record its tick';
  }

  /** Checks whether the tick is done. If not, and there is no takeover, records it at once: a failed or crashed run then counts too. */
  override async isDone(holding?: Holding, hold?: Hold): Promise<boolean> {
    const { time, tolerance, next, period, takeover } = this.tick;
    const { began = -Infinity } = await this.memory.recall(holding);
    if (began > scheduleNow() + period + 2 * MAX_SKEW) throw clockError(began);
    this.#before ??= began;
    // If the record has changed during the wait for the lock, this tick fell during a successful run.
    if (began > time - tolerance || began > this.#before) return true;
    this.madeAt = Math.max(time, began + period); // an early run delays the next one, so that the average is one run per period
    if (!hold || takeover) return false;
    await super.rememberUnder(hold, holding!, this.clock);
    // Instances that still use `minHold` for this job do not read the record. Under fake timers, the next tick may follow at once.
    if (!isFake(setTimeout)) hold.keepFor(Math.min(MAX_MIN_HOLD, (time + next) / 2 - scheduleNow()));
    return false;
  }

  override async rememberUnder(...args: Parameters<OnceCall['rememberUnder']>): Promise<void> {
    if (this.tick.takeover) await super.rememberUnder(...args);
  }
}

/** Returns one call of a job, on a backend without records. Each tick has its own marker, so a stale marker never blocks the next tick. */
export function markerCall(
  key: string,
  { time, next, period }: Tick,
  tryAcquire: (key: string, minHold: number) => Promise<Lock | null>,
): Pick<OnceCall, 'isDone' | 'rememberUnder'> {
  const name = new Date(period ? time - (time % period) : time).toISOString();
  const minHold = Math.min(2 * (period || Math.min(next - time, MAX_SKEW)), MAX_TIMER_MS);
  return {
    async isDone(holding) {
      if (!holding) return false;
      const marker = await tryAcquire(`${key}@${name}`, minHold);
      await marker?.release();
      return !marker;
    },
    rememberUnder: () => Promise.resolve(),
  };
}

function clockError(recorded: number): Error {
  return new LockConfigError(
    `The job was not run, because its last tick is recorded for ${new Date(recorded).toISOString()}, which is in the future. ` +
      "Correct the clocks of your instances. If this instance's clock is right, delete the record with locks.forget(key).",
  );
}
