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

/** Such a server has room earlier if its used memory falls below this share of the amount at which it evicted keys. */
const EMPTIED = 0.5;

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
  // These fields serve only a server that hides `maxmemory`.
  #evictedKeys = Infinity;
  /** The local time at which `evicted_keys` was last seen to grow. */
  #grewAt = -Infinity;
  /** The used memory at the last two such times, in bytes. At the last one, the data may have been deleted already. */
  #usedAtGrowth: readonly number[] = [];

  read(info: string, now: number): Finding {
    const limit = fieldOf(info, 'maxmemory');
    return limit === undefined ? this.#findByGrowth(info, now) : findByLimit(info, Number(limit));
  }

  #findByGrowth(info: string, now: number): Finding {
    if (fieldOf(info, 'evicted_keys') === undefined) return NEVER_EVICTS;

    const used = numberOf(info, 'used_memory');
    const evictedKeys = numberOf(info, 'evicted_keys');
    const hasGrown = evictedKeys > this.#evictedKeys;
    this.#evictedKeys = evictedKeys;
    if (hasGrown) {
      this.#grewAt = now;
      this.#usedAtGrowth = [...this.#usedAtGrowth.slice(-1), used];
    }

    if (fieldOf(info, 'maxmemory_policy') === 'noeviction') return NEVER_EVICTS;
    if (hasGrown || this.#isStillFull(used, now)) return findIfFull(info);
    return { victims: 'nothing', lasts: MAX_TRUST_IF_FULL }; // it may be almost full
  }

  /** Ignores `used_memory_peak`, which one large reply can raise far above the limit. */
  #isStillFull(used: number, now: number): boolean {
    const isRecent = now < this.#grewAt + FULL_AFTER_GROWTH;
    return isRecent && used >= EMPTIED * Math.max(...this.#usedAtGrowth);
  }
}

function numberOf(info: string, name: string): number {
  return Number(fieldOf(info, name) ?? 0);
}

function findByLimit(info: string, limit: number): Finding {
  if (limit === 0 || !mayEvict(info)) return NEVER_EVICTS;

  const used = numberOf(info, 'used_memory');
  const hasEvicted = numberOf(info, 'evicted_keys') > 0;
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
