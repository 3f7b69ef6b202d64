/*
 * Finds out what a full server evicts, so that locks and `once` fail closed, as on a full server without eviction.
 *
 * When the last finding is too old, INFO is sent just before the next lock request. A connection answers in order, so
 * the finding is up to date when the grant arrives, and costs no round trip.
 *
 * INFO runs in a script, which reaches the right server behind a proxy. If the server refuses that, as Redis Cloud
 * does, the check sends the plain command.
 */
import type { LockUnavailableError } from '../../../core/errors';
import { systemClock } from '../../../core/runtime/clock';
import { manualPage } from '../../../core/runtime/manual';
import { unavailable } from '../../kit/unavailable';
import { isCluster, type OwnRedisClient, type RedisClient } from '../connection/client';
import { isRefusal } from '../connection/failures';
import type { Operation } from '../operation';
import { infoInScript } from '../server-info';
import { MAX_TRUST, MAX_TRUST_IF_FULL, ServerMemory, type Victims } from './findings';

/** The shortest time for which a finding is trusted, in ms. */
const MIN_TRUST = 10;

export class EvictionCheck {
  /** The last finding of the server, or of each primary of a Cluster. */
  #victims: Victims[] = [];
  /** The local time from which the findings are too old. */
  #dueAt = -Infinity;
  #isChecking = false;
  /** The result of the first plain INFO. `'fails'` is final, because some proxies disconnect when they receive it. */
  #plainInfo: 'untried' | 'pending' | 'works' | 'fails' = 'untried';
  /** Whether the startup check has shown that plain INFO does no harm, so that a failure need not be final. */
  #hasBootInfo = false;
  readonly #memories = new WeakMap<RedisClient, ServerMemory>();

  constructor(private readonly client: OwnRedisClient) {
    client.on('close', () => {
      this.#dueAt = -Infinity; // the address may lead to another server next
    });
  }

  /** Whether the findings also apply to a grant that arrives now, in a notification. */
  get isCurrent(): boolean {
    return !this.#isChecking && systemClock.now() < this.#dueAt;
  }

  /** Whether a reply that arrives now has overtaken its check, which the server has refused in a script. */
  get isLate(): boolean {
    return this.#plainInfo === 'pending';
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

  /** Notes a server's INFO reply at boot, so that the first check can tell whether it has evicted keys since. */
  noteBootInfo(node: RedisClient, info: string): void {
    this.#hasBootInfo = true;
    this.#memoryOf(node).read(info, systemClock.now());
  }

  /** Sends INFO ahead of these operations, if one of them needs a newer finding. */
  beforeSending(operations: readonly Pick<Operation, 'keys' | 'kind'>[], now: number): void {
    if (now < this.#dueAt) return;
    const checked = operations.find(({ kind }) => kind.evictable);
    if (!checked) return;

    this.#dueAt = now + MAX_TRUST;
    this.#isChecking = true;

    const { client } = this;
    const nodes = isCluster(client) ? client.nodes('master') : [];
    this.#victims = this.#victims.slice(0, Math.max(1, nodes.length));

    // A longer chain of promises would end after the reply to the lock request is handled.
    if (nodes.length > 0) this.#checkCluster(nodes, now);
    else if (this.#plainInfo === 'works') this.#checkPlainly(now);
    else this.#checkInScript(checked.keys[0]!, now);
  }

  #checkCluster(nodes: readonly RedisClient[], sentAt: number): void {
    for (const [index, node] of nodes.entries()) {
      const onError = (error: unknown): void => {
        if (nodes.length > 1) this.#victims[index] = 'nothing'; // a dead node must not stop the locks of the others
        this.#onError(error, sentAt);
      };
      node.info().then((info) => this.#onInfo(info, sentAt, node, index), onError);
    }
  }

  #checkInScript(key: string, sentAt: number): void {
    const onError = (error: unknown): void => {
      const canSendPlainly = this.#plainInfo === 'untried' && isRefusal(error) && !isCluster(this.client);
      if (!canSendPlainly) {
        this.#onError(error, sentAt);
        return;
      }

      this.#plainInfo = 'pending';
      this.#checkPlainly(sentAt);
    };
    infoInScript(this.client, key).then((info) => this.#onInfo(String(info), sentAt), onError);
  }

  #checkPlainly(sentAt: number): void {
    const onInfo = (info: string): void => {
      this.#plainInfo = 'works';
      this.#onInfo(info, sentAt);
    };
    const onError = (error: unknown): void => {
      if (this.#plainInfo === 'pending') this.#plainInfo = this.#hasBootInfo ? 'untried' : 'fails';
      this.#onError(error, sentAt);
    };
    this.client.info().then(onInfo, onError);
  }

  #onInfo(info: string, sentAt: number, node: RedisClient = this.client, index = 0): void {
    const { victims, lasts } = this.#memoryOf(node).read(info, sentAt);
    this.#victims[index] = victims;
    this.#trustUntil(sentAt + Math.max(lasts, MIN_TRUST));
  }

  #onError(error: unknown, sentAt: number): void {
    this.#trustUntil(sentAt + (isRefusal(error) ? MAX_TRUST : MAX_TRUST_IF_FULL));
  }

  #memoryOf(node: RedisClient): ServerMemory {
    return this.#memories.getOrInsertComputed(node, () => new ServerMemory());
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
