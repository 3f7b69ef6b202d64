// When a request to the database is sent again. It may have had an effect, so each one must be safe to repeat: it names its holder, or
// compares what it has read. For the same reason, a claim is repeated as the same claim, and undone only when it is given up: to undo the
// first request at once could take away what the second one has got. There are three rules, from the inside out:
//
// 1. `disturbed`: the database works, but something was in the way of one statement. Repeated at once, unseen by the other two.
// 2. `Outage`: the database is away, and a caller waits. Repeated for `commandTimeout`, since a restart or a failover is often over by then.
// 3. `untilExpired`: a release, for which nobody has to wait. Repeated until the lock has ended anyway, since others wait for it so long.
import { randomInt } from 'node:crypto';
import { type Clock, sleep, sleepUnref } from '../../../core/runtime/clock';
import { LockConfigError, LockUnavailableError } from '../../../core/errors';
import type { Dialect } from './dialect';
import { type Fault, isStale } from './failures';

/** The maximum number of tries of a statement that is disturbed. */
const MAX_TRIES = 10;
/** The longest pause after a conflict, in ms. It doubles with each try. */
const CONFLICT_PAUSE = 5;
/** The pause between two tries while the database is away, in ms. */
const OUTAGE_PAUSE = 100;

/** Decides after a failure, and waits if that helps. Resolves with whether to try again. */
type Rule = (error: unknown, tries: number) => Promise<boolean>;

/** Sends the request until it succeeds, or the rule says no more. @throws the last error, or that of the rule */
export async function retry<T>(request: () => Promise<T>, mayRetry: Rule): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await request();
    } catch (error) {
      if (!(await mayRetry(error, tries))) throw error;
    }
  }
}

/**
 * Whether a statement may succeed now: the table is created if it is missing, an old connection that has failed is replaced, and another
 * transaction has won a conflict. A row that stays locked gets one more try only, since each takes up to half of `commandTimeout`.
 */
export async function disturbed(
  clock: Clock,
  error: unknown,
  fault: Fault | undefined,
  tries: number,
): Promise<boolean> {
  if (tries >= MAX_TRIES) return false;
  if (fault === 'conflict') await giveWay(clock, tries);
  if (fault === 'conflict' || fault === 'noTable' || isStale(error)) return true;
  return (fault === 'locked' || fault === 'cancelled') && tries === 1;
}

/** Waits for a random time, so that the same processes do not meet again. */
export function giveWay(clock: Clock, tries: number): Promise<void> {
  return sleep(clock, randomInt(CONFLICT_PAUSE * 2 ** Math.min(tries, 6)));
}

interface OutageContext {
  readonly clock: Clock;
  readonly dialect: Pick<Dialect, 'isRefusal' | 'diagnose'>;
  readonly commandTimeout: number;
}

/** How long one call bears with a database that is away. */
export class Outage {
  /** When the call began or, after a wait, when it first failed. */
  #since: number | undefined;
  #hasWaited = false;

  constructor(private readonly context: OutageContext) {
    this.#since = context.clock.now();
  }

  /**
   * To be called whenever the database has made a claim wait. The time then counts from its next failure. And since its requests have
   * worked, even a refusal may pass.
   */
  onWait(): void {
    this.#hasWaited = true;
    this.#since = undefined;
  }

  readonly mayRetry = async (error: unknown): Promise<boolean> => {
    const { clock, commandTimeout } = this.context;
    this.#since ??= clock.now();
    const mayPass = this.#hasWaited ? !(error instanceof LockConfigError) : this.#isAway(error);
    if (!mayPass || clock.now() + OUTAGE_PAUSE > this.#since + commandTimeout) return false;
    await sleep(clock, OUTAGE_PAUSE);
    return true;
  };

  /** There was no connection, the server has ended it, or is read-only for the moment. */
  #isAway(error: unknown): boolean {
    const { dialect } = this.context;
    // There is no cause if the backend was closed, or the time is over.
    if (!(error instanceof LockUnavailableError) || error.cause === undefined) return false;
    return !dialect.isRefusal(error.cause) || dialect.diagnose(error.cause) === 'readOnly';
  }
}

/** Whatever has failed. Lets the process exit meanwhile. @param deadline - when the lock ends by itself, on the clock */
export async function untilExpired(clock: Clock, deadline: number): Promise<boolean> {
  if (clock.now() > deadline) return false;
  await sleepUnref(clock, OUTAGE_PAUSE);
  return true;
}
