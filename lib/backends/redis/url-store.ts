import type { Claim, Grant, Holding, LockBackend, LockState, Recollection } from '../../core/backend';
import { LockConfigError, LockUnavailableError } from '../../core/errors';
import { systemClock } from '../../core/runtime/clock';
import { ConnectingBackend, type LockStore } from '../kit/connecting-backend';
import { Timeouts } from '../kit/timeouts';
import type { OwnRedisClient } from './connection/client';
import { createClient, createClusterClient } from './connection/connect';
import { isCrossSlot, isMoved, isPermanent, describeTimeout, unavailable } from './connection/failures';
import { graceOnCluster, type RedisSettings, resolveRedisOptions } from './connection/options';
import { doneKeysOf } from './keys';
import { RedisStore } from './store';

/**
 * Creates the CLI's backend from a URL. Unlike in `redisBackend`, the URL may name a Cluster node.
 *
 * @throws LockConfigError
 */
export function redisAt(url: string): LockBackend {
  const settings = resolveRedisOptions(url);
  // ioredis would silently ignore a misspelt name.
  const spelling = /[?&]((?:key[-_]?)?prefix)=/i.exec(url)?.[1] ?? 'keyPrefix';
  if (spelling !== 'keyPrefix') throw new LockConfigError(`Expected "keyPrefix" in the URL, got "${spelling}".`);

  const features = ['inspect', 'list', 'free', 'recall', 'remember', 'forget'] as const;
  return new ConnectingBackend('redis', () => new UrlStore(settings), features);
}

/**
 * Delegates to a `RedisStore` for a single server or a Cluster.
 * The first call queries the server to find out which is needed.
 */
class UrlStore implements LockStore {
  readonly #client: OwnRedisClient;
  /** The store for a single server. Replaced if the server turns out to be a Cluster node. */
  #store: RedisStore;
  #found: Promise<RedisStore> | undefined;

  constructor(private readonly settings: RedisSettings) {
    this.#client = createClient(settings);
    this.#store = new RedisStore(this.#client, settings);
  }

  get place(): string {
    return this.#store.place;
  }

  async check(): Promise<string | undefined> {
    try {
      const store = await this.#find('nestlock:');
      return await store.check();
    } catch (error) {
      if (error instanceof LockUnavailableError) return error.message;
      throw error;
    }
  }

  async acquire(claim: Claim): Promise<Grant | null> {
    const store = await this.#find(claim.key);
    claim.signal.throwIfAborted();
    return store.acquire(claim);
  }

  renew(grants: readonly Grant[]): ReturnType<LockBackend['renew']> {
    return this.#store.renew(grants);
  }

  async inspect(key: string): Promise<LockState> {
    return (await this.#find(key)).inspect(key);
  }

  async *list(prefix: string): ReturnType<NonNullable<LockBackend['list']>> {
    yield* (await this.#find(prefix)).list(prefix);
  }

  async free(key: string): Promise<boolean> {
    return (await this.#find(key)).free(key);
  }

  async recall(key: string): Promise<Recollection> {
    return (await this.#find(key)).recall(key);
  }

  async remember(key: string, work: { began: number; ms: number }, holding: Holding): Promise<void> {
    return (await this.#find(key)).remember(key, work, holding);
  }

  async forget(key: string): Promise<boolean> {
    return (await this.#find(key)).forget(key);
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  #find(key: string): Promise<RedisStore> {
    this.#found ??= this.#detectCluster(key).catch((error: unknown) => {
      this.#found = undefined; // the next call repeats the detection
      throw error;
    });
    return this.#found;
  }

  /**
   * Detects a Cluster.
   * @param key - the prefix of the keys to probe.
   *   Pass the caller's key, since the Redis user may have no access to other keys.
   * @throws LockUnavailableError
   */
  async #detectCluster(key: string): Promise<RedisStore> {
    const single = this.#store;
    const recall = ['recall', '-', '-'];
    let cause: unknown;
    try {
      // Read two records in one command, which a Cluster rejects with CROSSSLOT. With a hash tag in `key` or
      // `keyPrefix`, they share a slot: the node then replies MOVED, or owns the slot and can be used like a single
      // server.
      await single.batcher.request([...doneKeysOf(`${key}1`), ...doneKeysOf(`${key}2`)], [...recall, ...recall]);
    } catch (error) {
      cause = (error as Error).cause;
      if (!isPermanent(cause)) throw error; // the caller's own operation will report a permanent error
    }

    single.batcher.hasSeveralSlots = isCrossSlot(cause);
    const needsClusterClient = isMoved(cause) || (isCrossSlot(cause) && !(await this.#hidesShards()));
    if (!needsClusterClient) return single;

    if (this.settings.grace !== undefined) throw graceOnCluster();
    this.#store = new RedisStore(createClusterClient(this.#client, this.settings), this.settings);
    void single.close();
    return this.#store;
  }

  /**
   * Checks whether a server that replied CROSSSLOT is a sharding proxy rather than a Cluster node.
   * Assumes a node if INFO fails.
   */
  async #hidesShards(): Promise<boolean> {
    const { commandTimeout } = this.settings;
    const late = (): Error => unavailable(`Redis ${describeTimeout(this.#client, commandTimeout)}`);
    const info = await new Timeouts(systemClock).limit(
      commandTimeout,
      this.#client.info().catch(() => ''),
      late,
    );
    return info !== '' && !/^cluster_enabled:1/m.test(info);
  }
}
