import { type Frame, siteOf } from '../sections/awaiting';
import { type Clock, sleepUnref } from '../runtime/clock';
import { type Around, findAwaiting } from '../sections/sections';

/** How long a section may go on until it is taken to await a call that somebody awaits, in ms. */
const PATIENCE = 1_000;

/** The same if the answer would be an error. At most half of `waitTimeout`. */
const MORE_PATIENCE = 5_000;

/** How many such calls from one call site, one after the other, make it certain that calls from there are awaited. */
const CERTAIN = 3;

/** How long that is certain, in ms. Otherwise, a time in which the database was slow could make it certain for good. */
const CERTAIN_FOR = 600_000;

/** The pauses between two looks at who awaits the call, in ms. */
const [FIRST_PAUSE, LAST_PAUSE] = [5, 100];

/** A call for the key of a section around it. */
export interface InnerCall {
  /** The functions that have made it. */
  readonly stack: readonly Frame[];
  /** In ms. */
  readonly waitTimeout: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether its result was taken over by another promise, or is awaited. */
  isTaken(): boolean;
  isOver(): boolean;
}

/**
 * Finds out whether a section awaits a call, which it may also begin to do later. If V8 does not show it (`awaiting.ts`), one thing does: the
 * section does not end before the call. So a section that goes on for long is taken to await the call, if anybody does.
 */
export class AwaitedCalls {
  /** For call sites: how many calls in a row were taken to be awaited after a wait, and when the last one was. */
  readonly #sites = new Map<string, { count: number; at: number }>();

  constructor(private readonly clock: Clock) {}

  /**
   * Resolves with `true` if the section awaits the call, with `false` when it has ended, and with `'late'` when `waitTimeout` has passed. With
   * `'given up'`, the section has failed before a call that somebody has awaited, perhaps because that took too long.
   *
   * @param isHere - whether both are in the same transaction
   * @throws the reason of the signal
   */
  async awaits(
    around: Around,
    call: InnerCall,
    { isHere }: { isHere: boolean },
  ): Promise<boolean | 'late' | 'given up'> {
    const within = around.section.within!;
    const { settled } = within;
    const start = this.clock.now();
    let site: string | undefined;
    let since = start;
    for (let pause = FIRST_PAUSE; ; pause = Math.min(2 * pause, LAST_PAUSE)) {
      const awaiting = await findAwaiting({ otherwise: true });
      if (awaiting.has(around)) return true;
      call.signal?.throwIfAborted();
      const now = this.clock.now();
      // Nest awaits event handlers, but nobody awaits Nest, except for emitAsync().
      const isAwaited = around.isApart ? awaiting.isCombined : awaiting.isSome || call.isTaken();
      if (isAwaited) {
        if (site === undefined) [site, since] = [siteOf(awaiting.callers, call.stack), now];
        const patience = isHere ? this.#patienceFor(site) : Math.min(MORE_PATIENCE, call.waitTimeout / 2);
        if (now - since >= patience) {
          if (patience > 0) this.#note(site, since);
          void settled.then(() => call.isOver() || this.#sites.delete(site!)); // it did not await this one
          return true;
        }
      } else if (now - start >= call.waitTimeout) {
        return 'late';
      }
      const goesOn = sleepUnref(this.clock, pause).then(() => true);
      if (await Promise.race([settled.then(() => false), goesOn])) continue;
      if (site !== undefined) this.#sites.delete(site);
      if (isAwaited && within.failedAt !== undefined) return 'given up';
      return now - start > call.waitTimeout ? 'late' : false;
    }
  }

  #patienceFor(site: string): number {
    const { count, at } = this.#sites.get(site) ?? { count: 0, at: 0 };
    return count >= CERTAIN && this.clock.now() - at < CERTAIN_FOR ? 0 : PATIENCE;
  }

  /** Counts only calls that were made after the last one was noted, since one cause can make many sections slow. */
  #note(site: string, since: number): void {
    const { count, at } = this.#sites.get(site) ?? { count: 0, at: -Infinity };
    if (since >= at) this.#sites.set(site, { count: count + 1, at: this.clock.now() });
  }
}
