import type { LockBackend } from '../../../lib/core/backend';
import type { Process } from '../process';
import type { World } from '../world';
import { RedisClient } from './redis-client';
import { type Entry, RedisServer } from './redis-server';
import { backendOf, Store, VersionedMap } from './store';

/** The real Redis backend on simulated servers. */
export class RedisStore extends Store {
  #primary: RedisServer;
  /** The processes that are still connected to a replaced primary because of a network partition, each with that primary. */
  readonly #isolated = new Map<Process, RedisServer>();

  /** @param hasReplicas - whether the primary has two replicas and `min-replicas-to-write`, as with Sentinel */
  constructor(
    world: World,
    readonly settings: { readonly grace?: number; readonly notifications?: boolean } = {},
    readonly hasReplicas = false,
  ) {
    super(world);
    this.#primary = new RedisServer(this, new VersionedMap<Entry>(world), 0);
  }

  connect(owner: Process): LockBackend {
    const settings = { options: {}, notifications: true, commandTimeout: this.commandTimeout, ...this.settings };
    const Real = owner.copy.get('backends/redis/store', 'RedisStore');
    return backendOf(owner, 'redis', () => new Real(new RedisClient(this, owner), settings));
  }

  serverFor(owner: Process): RedisServer {
    return this.#isolated.get(owner) ?? this.#primary;
  }

  locks() {
    return this.#primary.locks();
  }

  /** Replaces the primary. A promoted replica has at least the writes that were confirmed or reported as applied. */
  lose(ms: number): void {
    const [old, { now }] = [this.#primary, this.world];
    const time = this.hasReplicas ? Math.max(now - Math.min(ms, 1_000), old.confirmedAt) : now - ms;
    this.#primary = new RedisServer(this, old.data.asOf(time), old.generation + 1);
  }

  /**
   * Simulates a failover during a partition: the old primary keeps serving the `isolated` processes for `ms`. The replica that is not
   * promoted keeps replicating from the old primary for up to 2 s.
   */
  split(isolated: readonly Process[], ms: number): void {
    const old = this.#primary;
    old.abandonedAt = this.world.now + (ms % 2_000);
    this.lose(ms);
    for (const owner of isolated) if (!this.#isolated.has(owner)) this.#isolated.set(owner, old);
    this.world.at(this.world.now + ms, undefined, () => {
      for (const owner of isolated)
        if (this.#isolated.get(owner) === old && this.#isolated.delete(owner)) owner.disconnect();
    });
  }
}
