/*
 * Finds out what a full server evicts, so that locks and `once` fail closed, as on a full server without eviction.
 *
 * A server that has room evicts nothing. A full LRU cache evicts the records of `once`, but spares the locks, which are
 * renewed. That does not hold if it has hardly any other keys to evict. Other policies spare nothing.
 *
 * When the last finding is too old, INFO is sent just before the next lock request. A connection answers in order, so
 * the finding is up to date when the grant arrives, and costs no round trip.
 */
import type { LockUnavailableError } from '../../core/errors';
import { systemClock } from '../../core/runtime/clock';
import { manualPage } from '../../core/runtime/manual';
import { unavailable } from '../kit/unavailable';
import { isCluster, type OwnRedisClient } from './connection/client';
import { isRefusal } from './connection/failures';
import { fieldOf, infoInScript } from './server-info';

/** The share of `maxmemory` from which a server that has evicted keys counts as full. */
const FULL = 0.9;

/** With fewer keys to choose from, an LRU policy is about to evict locks. */
const FEW_KEYS = 100;

/** A finding is trusted for as long as a server that fills up at these rates needs to change it. */
const BYTES_PER_MS = 100_000;
const KEYS_PER_MS = 100;

/** The limits of that time, in ms. A full server is checked more often, so that calls soon work again. */
const MIN_TRUST = 10;
const MAX_TRUST = 60_000;
const MAX_TRUST_IF_FULL = 1_000;

/** The operations whose replies mislead if a key was evicted. */
const CHECKED = new Set(['acquire', 'acquireShared', 'recall']);

/** What a server is evicting. A server that evicts locks also evicts records. */
type Victims = 'nothing' | 'records' | 'locks';

interface Finding {
  readonly victims: Victims;
  /** How long the finding is likely to stay true, in ms. */
  readonly lasts: number;
}

/** Checks in an INFO reply whether the server's policy is to evict keys once it is full. */
export function mayEvict(info: string): boolean {
  const policy = fieldOf(info, 'maxmemory_policy');
  return policy !== undefined && policy !== 'noeviction';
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

function findingOf(info: string): Finding {
  const limit = Number(fieldOf(info, 'maxmemory') ?? 0);
  if (limit === 0 || !mayEvict(info)) return { victims: 'nothing', lasts: MAX_TRUST };

  const used = Number(fieldOf(info, 'used_memory') ?? 0);
  const hasEvicted = Number(fieldOf(info, 'evicted_keys')) > 0;
  const isFull = hasEvicted && used >= FULL * limit;
  if (!isFull) return { victims: 'nothing', lasts: (limit - used) / BYTES_PER_MS };

  const spareKeys = countLruCandidates(info) - FEW_KEYS;
  if (spareKeys < 0) return { victims: 'locks', lasts: MAX_TRUST_IF_FULL };
  return { victims: 'records', lasts: Math.min(spareKeys / KEYS_PER_MS, MAX_TRUST_IF_FULL) };
}

export class EvictionCheck {
  /** The last finding of the server, or of each primary of a Cluster. */
  #victims: Victims[] = [];
  /** The local time from which the findings are too old. */
  #dueAt = -Infinity;
  #isChecking = false;

  constructor(private readonly client: OwnRedisClient) {
    client.on('close', () => {
      this.#dueAt = -Infinity; // the address may lead to another server next
    });
  }

  /** Whether the findings also apply to a grant that arrives now, in a notification. */
  get isCurrent(): boolean {
    return !this.#isChecking && systemClock.now() < this.#dueAt;
  }

  /** An error if a grant proves nothing, because the server may have evicted the lock's holder. */
  get doubtOfGrant(): LockUnavailableError | undefined {
    if (!this.#victims.includes('locks')) return undefined;
    return evicted('this lock from another holder');
  }

  /** An error if a missing record of `once` proves nothing, because the server may have evicted it. */
  get doubtOfRecord(): LockUnavailableError | undefined {
    if (!this.#victims.includes('locks') && !this.#victims.includes('records')) return undefined;
    return evicted('the record that this work is done');
  }

  /** Sends INFO ahead of these operations, if one of them needs a newer finding. */
  beforeSending(operations: readonly { keys: readonly string[]; args: readonly string[] }[], now: number): void {
    if (now < this.#dueAt) return;
    const checked = operations.find(({ args }) => CHECKED.has(args[0]!));
    if (!checked) return;

    this.#dueAt = now + MAX_TRUST;
    this.#isChecking = true;
    const replies = this.#sendInfo(checked.keys[0]!);
    this.#victims = this.#victims.slice(0, replies.length);

    for (const [node, reply] of replies.entries()) {
      const onReply = (info: unknown): void => {
        const { victims, lasts } = findingOf(String(info));
        this.#victims[node] = victims;
        this.#trustUntil(now + Math.max(lasts, MIN_TRUST));
      };
      const onError = (error: unknown): void => {
        if (replies.length > 1) this.#victims[node] = 'nothing'; // a dead node must not stop the locks of the others
        this.#trustUntil(now + (isRefusal(error) ? MAX_TRUST : MAX_TRUST_IF_FULL));
      };
      reply.then(onReply, onError); // a longer chain would end after the reply to the lock request is handled
    }
  }

  #sendInfo(key: string): Promise<unknown>[] {
    const { client } = this;
    const nodes = isCluster(client) ? client.nodes('master') : [];
    if (nodes.length === 0) return [infoInScript(client, key)];
    return nodes.map((node) => node.info());
  }

  #trustUntil(time: number): void {
    this.#isChecking = false;
    this.#dueAt = Math.min(this.#dueAt, time);
  }
}

function evicted(what: string): LockUnavailableError {
  const advice = `Raise "maxmemory", or delete other data: see ${manualPage('backends/redis.md#a-full-server')}`;
  return unavailable(`Redis is full, and may have evicted ${what}`, undefined, advice);
}
