import type { LockEngine } from '../../lock-engine';
import { sleepUnref } from '../../runtime/clock';
import { callers, type Frame, SECTION } from '../../sections/awaiting';
import { type Awaiting, findAwaiting } from '../../sections/find-awaiting';
import { type EnclosingSection, isInSection } from '../../sections/sections';
import { callerFailed, type NestedCall, type ReentryRule } from '../reentry-rule';
import { watchPromise } from './watch-promise';

/**
 * If a stack trace cannot show that the critical section is what awaits a nested call, assume so after this
 * many ms, and re-enter.
 */
const JOIN_AFTER = 1_000;

/**
 * Replaces `JOIN_AFTER` for a call in another transaction, which is rejected after this delay.
 * Capped at half of `waitTimeout`.
 */
const REJECT_AFTER = 5_000;

/**
 * After this many consecutive calls from one call site have waited for `JOIN_AFTER`, later calls from there re-enter
 * the lock at once.
 */
const LEARN_AFTER = 3;

/**
 * How long a call site may skip `JOIN_AFTER`, in ms.
 * Without a limit, one slow period of the database would have a permanent effect.
 */
const LEARNED_FOR = 600_000;

/** The shortest and the longest pause between two stack traces, in ms. */
const MIN_PAUSE = 5;
const MAX_PAUSE = 100;

/**
 * A call site ends at these functions. Frames further out are unrelated: they may belong to a timer, as microtasks run
 * between timers.
 */
const STACK_ROOTS: readonly (string | null)[] = [SECTION, 'processTicksAndRejections'];

/**
 * `reentry: 'infer'`: deprecated, and kept for programs that were written against earlier releases. A nested call
 * re-enters the lock if a stack trace shows that the enclosing critical section awaits the call. If the trace shows
 * nothing, the call re-enters after `JOIN_AFTER`, which is wrong for a slow critical section that does not await the
 * call. No better inference exists: see docs/internals/decisions/0020-sections-in-one-transaction.md.
 */
export class InferredReentry implements ReentryRule {
  /**
   * For each call site: how many consecutive calls re-entered the lock only because `JOIN_AFTER` had elapsed, and
   * when the last did.
   */
  readonly #sites = new Map<string, { count: number; at: number }>();
  #hasWarned = false;

  constructor(
    private readonly engine: LockEngine,
    private readonly warn: (message: string) => void,
  ) {}

  watch(promise: Promise<unknown>): () => boolean {
    return isInSection() ? watchPromise(promise) : () => true;
  }

  callSite(): readonly Frame[] {
    return callers();
  }

  async awaits(holder: EnclosingSection, call: NestedCall, isSameTransaction: boolean): Promise<boolean> {
    const { clock } = this.engine;
    const { options } = call;
    const { key } = holder.hold;
    const within = holder.section.within!;
    const { settled } = within;
    const timedOut = (): Error => this.engine.busy({ key, since: clock.now() - options.waitTimeout, options });

    const start = clock.now();
    let site: string | undefined;
    let since = start;
    for (let pause = MIN_PAUSE; ; pause = Math.min(2 * pause, MAX_PAUSE)) {
      const awaiting = await findAwaiting({ otherwise: true });
      if (awaiting.has(holder)) {
        const isGuess = isSameTransaction && awaiting.callers.length === 0; // the runtime has no async stack traces
        if (isGuess) this.#warnOfGuess(key);
        return true;
      }

      options.signal?.throwIfAborted();
      const now = clock.now();
      const isAwaited = seemsAwaited(holder, call, awaiting);
      if (isAwaited) {
        if (site === undefined) {
          site = siteOf(awaiting.callers, call.stack);
          since = now;
        }
        const delay = this.#delayOf(site, call, isSameTransaction);
        if (now - since >= delay) {
          if (delay > 0) this.#learn(site, since);
          if (isSameTransaction) this.#warnOfGuess(key);
          this.#unlearnIfWrong(site, call, settled);
          return true;
        }
      } else if (now - start >= options.waitTimeout) {
        throw timedOut();
      }

      const paused = sleepUnref(clock, pause).then(() => true);
      const isRunning = await Promise.race([settled.then(() => false), paused]);
      if (isRunning) continue;

      // The function of the critical section has settled.
      if (site !== undefined) this.#sites.delete(site);
      // The critical section may have stopped awaiting this call.
      if (isAwaited && within.failedAt !== undefined) throw callerFailed([key]);
      if (now - start > options.waitTimeout) throw timedOut();
      return false;
    }
  }

  async staysInTransaction(caller: EnclosingSection): Promise<boolean> {
    return (await findAwaiting({ otherwise: true })).has(caller);
  }

  #warnOfGuess(key: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.warn(
      `A nested call for the lock "${key}" joined the critical section that made it, although nestlock ` +
        'cannot tell whether the call is awaited. If it is not, both run concurrently and can lose updates. ' +
        "Set reentry: 'explicit', and pass { reentrant: true } to nested calls that you await.",
    );
  }

  /** Returns how long a call must seem awaited before it counts as awaited by the critical section, in ms. */
  #delayOf(site: string, { options }: NestedCall, isSameTransaction: boolean): number {
    if (!isSameTransaction) return Math.min(REJECT_AFTER, options.waitTimeout / 2);

    const { count, at } = this.#sites.get(site) ?? { count: 0, at: 0 };
    const isLearned = count >= LEARN_AFTER && this.engine.clock.now() - at < LEARNED_FOR;
    return isLearned ? 0 : JOIN_AFTER;
  }

  /**
   * Counts a call that waited for the full delay at this call site.
   * Overlapping calls count once, as one slowdown can delay them all.
   */
  #learn(site: string, since: number): void {
    const { count, at } = this.#sites.get(site) ?? { count: 0, at: -Infinity };
    if (since >= at) this.#sites.set(site, { count: count + 1, at: this.engine.clock.now() });
  }

  /** Forgets the call site if the critical section settles before the call, and so did not await the call after all. */
  #unlearnIfWrong(site: string, call: NestedCall, settled: Promise<void>): void {
    void settled.then(() => {
      if (!call.isOver()) this.#sites.delete(site);
    });
  }
}

/** Checks whether some code waits for the call. That code may or may not be the critical section. */
function seemsAwaited(holder: EnclosingSection, call: NestedCall, awaiting: Awaiting): boolean {
  // In an event handler (`isApart`), finding an awaiter proves nothing, because Nest's wrapper awaits every handler.
  // The code that emitted the event waits only if it used emitAsync(), which shows as Promise.all (`isCombined`).
  if (holder.isApart) return awaiting.isCombined;
  return awaiting.hasAwaiter || call.isTaken();
}

/** Returns a string that identifies a call site, from the functions that await the call and those that made it. */
function siteOf(awaiting: readonly Frame[], stack: readonly Frame[]): string {
  const root = stack.findIndex(({ name }) => STACK_ROOTS.includes(name));
  const calling = root < 0 ? stack : stack.slice(0, root);
  const positions = [...awaiting, ...calling].map(({ position }) => position);
  return positions.filter((position) => !position.startsWith('node:')).join(' ');
}
