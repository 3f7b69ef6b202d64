import { LockReentryError } from '../errors';
import type { LockEngine } from '../lock-engine';
import { type EnclosingSection, findAwaiting } from '../sections/sections';
import { until } from '../waiting/turns';
import type { Holder, NestedCall, ReentryRule } from './reentry-rule';

/**
 * `reentry: 'explicit'`: a nested call without `reentrant: true` always waits for the critical section that holds its key. A stack trace
 * never lets a call run. It only replaces the timeout of a self-deadlock with an immediate error.
 */
export class ExplicitReentry implements ReentryRule {
  constructor(private readonly engine: LockEngine) {}

  watch(): () => boolean {
    return () => true;
  }

  callSite(): [] {
    return [];
  }

  async awaits(
    holder: EnclosingSection,
    { kind, options, since }: NestedCall,
    isSameTransaction: boolean,
  ): Promise<boolean> {
    if (kind === 'handle' && isSameTransaction) return true; // the transaction passed to acquireWithin() already holds the lock
    const { key } = holder.hold;
    const { settled } = holder.section.within!;
    if (options.waitTimeout > 0 && (await findAwaiting({ otherwise: false })).has(holder))
      throw new LockReentryError(key, kind);
    await this.engine.waitOutside([key], options, since, (signal) => until(settled, signal), { isInside: true });
    return false;
  }

  /**
   * Keeps the call in the transaction if its caller still runs inside the holders. The commit waits for that caller, so a call that waited
   * for the commit would deadlock.
   */
  staysInTransaction({ section, depth, isApart }: EnclosingSection, holders: readonly Holder[]): boolean {
    return (
      !isApart &&
      section.holds.length > 0 &&
      holders.every((holder) => !holder.isSameTransaction || depth < holder.depth)
    );
  }
}
