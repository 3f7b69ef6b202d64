import { LockReentryError } from '../errors';
import type { LockEngine } from '../lock-engine';
import { findAwaiting } from '../sections/find-awaiting';
import type { EnclosingSection } from '../sections/sections';
import { until } from '../waiting/keyed-mutex';
import type { Holder, NestedCall, ReentryRule } from './reentry-rule';

/**
 * Implements `reentry: 'explicit'`: a nested call without `reentrant: true` always waits for the critical section
 * that holds its key. Stack traces are used only to detect a self-deadlock, so that the call fails at once instead
 * of timing out.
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
    // The transaction passed to acquireWithin() already holds the lock.
    if (kind === 'handle' && isSameTransaction) return true;

    const { key } = holder.hold;
    const { settled } = holder.section.within!;
    if (options.waitTimeout > 0) {
      const awaiting = await findAwaiting({ otherwise: false });
      if (awaiting.has(holder)) throw new LockReentryError(key, kind);
    }

    await this.engine.waitOutside([key], options, since, (signal) => until(settled, signal), { isInside: true });
    return false;
  }

  /**
   * Keeps the call in the transaction if the critical section that made the call is still running, and is nested in
   * every critical section of this transaction that holds a key of the call (`holders`). The commit waits for the
   * section that made the call, so a call that left the transaction and waited for the commit would deadlock.
   */
  staysInTransaction({ section, depth, isApart }: EnclosingSection, holders: readonly Holder[]): boolean {
    return (
      !isApart &&
      section.holds.length > 0 &&
      holders.every((holder) => !holder.isSameTransaction || depth < holder.depth)
    );
  }
}
