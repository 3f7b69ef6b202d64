import { randomUUID } from 'node:crypto';
import { show } from './checks';
import { epochMicros } from '../runtime/clock';
import { LockConfigError } from '../errors';

/** What a ticket says of one lock. */
export interface Detached {
  readonly key: string;
  /** What the ids of its holders have in common. */
  readonly family: string;
  /** Its last fencing token. */
  readonly fence?: bigint | undefined;
  /** How long it lasts, in ms: after it was detached, and after the last renewal of each try. */
  readonly ttl?: number | undefined;
  /** When its `minHold` ends, in ms since 1970. */
  readonly heldUntil?: number | undefined;
}

const VERSION = 1;

/** The text that resumes these locks. */
export function ticketFor(detached: readonly Detached[]): string {
  // Released versions read the first two values of each lock.
  const locks = detached.map(({ key, family, fence, ttl, heldUntil }) => [key, family, String(fence), ttl, heldUntil]);
  return Buffer.from(JSON.stringify([VERSION, ...locks])).toString('base64url');
}

/** @throws LockConfigError */
export function readTicket(ticket: string): readonly Detached[] {
  try {
    const [version, ...locks] = JSON.parse(Buffer.from(ticket, 'base64url').toString()) as [number, ...unknown[][]];
    const detached = locks.map(([key, family, fence, ttl, heldUntil]) => {
      if (typeof key !== 'string' || typeof family !== 'string') throw new TypeError();
      const last = typeof fence === 'string' ? BigInt(fence) : undefined;
      return { key, family, fence: last, ttl: Number(ttl ?? 0), heldUntil: Number(heldUntil ?? 0) };
    });
    if (version === VERSION && detached.length > 0) return detached;
  } catch {
    // no ticket
  }
  throw new LockConfigError(`Expected the ticket that detach() has returned, got ${show(ticket)}.`);
}

/** The rest of the `minHold` of these locks, in ms. */
export function minHoldOf(detached: readonly Detached[]): number {
  return Math.max(0, ...detached.map(({ heldUntil = 0 }) => heldUntil - epochMicros() / 1_000));
}

/**
 * The token of a further lock of a ticket. It is as much greater than that of the first one as when they were detached: so of two tries
 * at once, that which has the first lock gets all others too.
 */
export function tokenBeside(token: bigint, first: Detached, { fence }: Detached): bigint | undefined {
  return fence === undefined || first.fence === undefined ? undefined : token + fence - first.fence;
}

/** The id of another holder of the family. */
export function memberOf(family: string): string {
  return family + randomUUID().slice(family.length);
}
