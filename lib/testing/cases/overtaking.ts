import assert from 'node:assert/strict';
import type { LockBackend } from '../../core/backend';
import type { CaseContext } from './case-context';
import type { ObservedClaim } from './observed-claim';

const MAX_ATTEMPTS = 3;

/** @internal A waiting exclusive claim, and a shared claim that was sent after it. */
export interface WriterAndReader {
  readonly writer: ObservedClaim;
  readonly reader: ObservedClaim;
  /** Resolves with the time from the writer's request to the reader's result, in ms. */
  readonly readerSettledAfter: Promise<number>;
}

/**
 * @internal Runs a scenario that resolves with its claims if the reader has overtaken the writer. A store may drop a
 * waiter during a stall, so the scenario is repeated if the writer had waited for longer than the TTL. One of three
 * runs must keep the order. An error of the scenario, such as a second holder, fails the case at once.
 */
export async function expectNoOvertaking(
  t: CaseContext,
  scenario: () => Promise<WriterAndReader | undefined>,
): Promise<void> {
  for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt++) {
    const overtaking = await scenario();
    if (!overtaking) return;

    const mayHaveStalled = (await overtaking.readerSettledAfter) > t.ttl;
    if (!mayHaveStalled) break;
  }
  assert.fail('expected a waiting exclusive claim to hold back a later shared claim');
}

/**
 * @internal Queues an exclusive claim, and then sends shared claims until one is not refused.
 *
 * @param readers - the backend of the last shared claim, which waits
 * @param notWaiting - the backends of the earlier shared claims, which do not wait
 */
export async function sendWriterAndReader(
  t: CaseContext,
  writers: LockBackend,
  readers: LockBackend,
  notWaiting: readonly LockBackend[] = [],
): Promise<WriterAndReader> {
  const since = t.now(writers);
  const writer = await t.enqueue(writers);
  const reader = (await firstNotRefused(t, notWaiting)) ?? t.claim(readers, { mode: 'shared' });
  const readerSettledAfter = t.background(reader.result.then(() => t.now(writers) - since));

  await t.until(() => reader.contended > 0 || reader.isSettled, `contended() to be called for ${reader}`);
  await t.expectPending(writer);
  return { writer, reader, readerSettledAfter };
}

async function firstNotRefused(t: CaseContext, backends: readonly LockBackend[]): Promise<ObservedClaim | undefined> {
  for (const backend of backends) {
    const claim = t.claim(backend, { mode: 'shared', wait: false });
    const grant = await t.settle(claim.result, 'a claim that does not wait');
    if (grant !== null) return claim;
  }
  return undefined;
}
