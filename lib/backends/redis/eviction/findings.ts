/*
 * Concludes from an INFO reply what a server is evicting.
 *
 * A server that has room evicts nothing. A full LRU cache evicts the records of `once`, but spares the locks, which are
 * renewed. That does not hold if it has hardly any other keys to evict. Other policies spare nothing.
 *
 * Redis Cloud and Redis Software do not report `maxmemory`. Such a server counts as full while `evicted_keys` grows.
 */
import { fieldOf } from '../server-info';

/** The share of `maxmemory` from which a server that has evicted keys counts as full. */
const FULL = 0.9;

/** How long a server that hides `maxmemory` counts as full after `evicted_keys` was seen to grow, in ms. */
const FULL_AFTER_GROWTH = 60_000;

/** With fewer keys to choose from, an LRU policy is about to evict locks. */
const FEW_KEYS = 100;

/** A finding is trusted for as long as a server that fills up at these rates needs to change it. */
const BYTES_PER_MS = 100_000;
const KEYS_PER_MS = 100;

/** The limits of that time, in ms. A full server is checked more often, so that calls soon work again. */
export const MAX_TRUST = 60_000;
export const MAX_TRUST_IF_FULL = 1_000;

/** What a server is evicting. A server that evicts locks also evicts records. */
export type Victims = 'nothing' | 'records' | 'locks';

interface Finding {
  readonly victims: Victims;
  /** How long the finding is likely to stay true, in ms. */
  readonly lasts: number;
}

const NEVER_EVICTS: Finding = { victims: 'nothing', lasts: MAX_TRUST };

/** Checks in an INFO reply whether the server's policy is to evict keys once it is full. */
export function mayEvict(info: string): boolean {
  const policy = fieldOf(info, 'maxmemory_policy');
  return policy !== undefined && policy !== 'noeviction';
}

/** Interprets the successive INFO replies of one server. */
export class ServerMemory {
  #evictedKeys = Infinity;
  /** The local time until which the server counts as full, if it hides `maxmemory`. */
  #fullUntil = -Infinity;

  read(info: string, now: number): Finding {
    const limit = fieldOf(info, 'maxmemory');
    return limit === undefined ? this.#findByGrowth(info, now) : findByLimit(info, Number(limit));
  }

  #findByGrowth(info: string, now: number): Finding {
    const field = fieldOf(info, 'evicted_keys');
    if (field === undefined) return NEVER_EVICTS;

    const evictedKeys = Number(field);
    if (evictedKeys > this.#evictedKeys) this.#fullUntil = now + FULL_AFTER_GROWTH;
    this.#evictedKeys = evictedKeys;

    if (fieldOf(info, 'maxmemory_policy') === 'noeviction') return NEVER_EVICTS;
    if (now < this.#fullUntil) return findIfFull(info);
    return { victims: 'nothing', lasts: MAX_TRUST_IF_FULL }; // it may be almost full
  }
}

function findByLimit(info: string, limit: number): Finding {
  if (limit === 0 || !mayEvict(info)) return NEVER_EVICTS;

  const used = Number(fieldOf(info, 'used_memory') ?? 0);
  const hasEvicted = Number(fieldOf(info, 'evicted_keys')) > 0;
  const isFull = hasEvicted && used >= FULL * limit;
  if (!isFull) return { victims: 'nothing', lasts: (limit - used) / BYTES_PER_MS };
  return findIfFull(info);
}

function findIfFull(info: string): Finding {
  const spareKeys = countLruCandidates(info) - FEW_KEYS;
  if (spareKeys < 0) return { victims: 'locks', lasts: MAX_TRUST_IF_FULL };
  return { victims: 'records', lasts: Math.min(spareKeys / KEYS_PER_MS, MAX_TRUST_IF_FULL) };
}

/** Returns how many keys an LRU policy can choose from, or 0 for any other policy. */
function countLruCandidates(info: string): number {
  const policy = fieldOf(info, 'maxmemory_policy');
  let count = 0;
  for (const [, keys, expiring] of info.matchAll(/^db\d+:keys=(\d+),expires=(\d+)/gm)) {
    if (policy === 'allkeys-lru') count += Number(keys);
    if (policy === 'volatile-lru') count += Number(expiring);
  }
  return count;
}
