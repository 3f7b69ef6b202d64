import { systemClock } from '../../core/runtime/clock';
import { Timeouts } from '../kit/timeouts';
import type { OwnRedisClient } from './connection/client';
import { createClient, createClusterClient } from './connection/connect';
import { isCrossSlot, isMoved, isPermanent, describeTimeout, unavailable } from './connection/failures';
import { graceOnCluster, type RedisSettings } from './connection/options';
import { doneKeysOf } from './keys';
import { RedisStore } from './store';

/** Asks the server of a URL whether it is a Cluster node, and provides the `RedisStore` that fits. */
export class ClusterDetection {
  /** The store for a single server. Replaced if the server turns out to be a Cluster node. */
  store: RedisStore;
  readonly #client: OwnRedisClient;
  #found: Promise<RedisStore> | undefined;

  constructor(private readonly settings: RedisSettings) {
    this.#client = createClient(settings);
    this.store = new RedisStore(this.#client, settings);
  }

  /**
   * Resolves with the final store.
   *
   * @param key - the prefix of the keys to probe. Pass the caller's key: the Redis user may have no access to others
   * @throws LockUnavailableError
   */
  find(key: string): Promise<RedisStore> {
    this.#found ??= this.#detect(key).catch((error: unknown) => {
      this.#found = undefined; // the next call repeats the detection
      throw error;
    });
    return this.#found;
  }

  async #detect(key: string): Promise<RedisStore> {
    const single = this.store;
    const recall = ['recall', '-', '-'] as const;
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

    single.batcher.topology.hasSeveralSlots = isCrossSlot(cause);
    const needsClusterClient = isMoved(cause) || (isCrossSlot(cause) && !(await this.#hidesShards()));
    if (!needsClusterClient) return single;

    if (this.settings.grace !== undefined) throw graceOnCluster();
    this.store = new RedisStore(createClusterClient(this.#client, this.settings), this.settings);
    void single.close();
    return this.store;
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
