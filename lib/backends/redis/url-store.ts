import type { Claim, Grant, Holding, LockBackend, LockState, Recollection } from '../../core/backend';
import { LockConfigError, LockUnavailableError } from '../../core/errors';
import { systemClock } from '../../core/runtime/clock';
import { ConnectingBackend, type LockStore } from '../kit/connecting-backend';
import { Timeouts } from '../kit/timeouts';
import type { OwnRedisClient } from './connection/client';
import { createClient, createClusterClient } from './connection/connect';
import { isPermanent, silenceOf, unavailable } from './connection/failures';
import { type RedisSettings, resolveRedisOptions } from './connection/options';
import { RedisStore } from './store';

/** Like `redisBackend`, but the server may be a node of a Cluster. For the command, which has only a URL. @throws LockConfigError */
export function redisAt(url: string): LockBackend {
  const settings = resolveRedisOptions(url);
  const [, misspelt = 'keyPrefix'] = /[?&]((?:key[-_]?)?prefix)=/i.exec(url) ?? []; // ioredis would ignore it, and the locks would be others
  if (misspelt !== 'keyPrefix') throw new LockConfigError(`Expected "keyPrefix" in the URL, got "${misspelt}".`);
  const features = ['inspect', 'list', 'free', 'recall', 'remember', 'forget'] as const;
  return new ConnectingBackend('redis', () => new UrlStore(settings), features);
}

/** The locks at a URL. Whether it names a node of a Cluster is known when the server answers, so the first call asks for that. */
class UrlStore implements LockStore {
  readonly #client: OwnRedisClient;
  /** That of a single server, until it turns out to be a node. */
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
      return await (await this.#find('nestlock:')).check();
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
    return (this.#found ??= this.#recognize(key).catch((error: unknown) => {
      this.#found = undefined; // the next call asks again
      throw error;
    }));
  }

  /** @param key - users may have no access to others. @throws LockUnavailableError */
  async #recognize(key: string): Promise<RedisStore> {
    const single = this.#store;
    try {
      // One command for both, and never in the same slot: a Cluster refuses that.
      await Promise.all([single.recall(`${key}1`), single.recall(`${key}2`)]);
    } catch (error) {
      // After a permanent error, the call itself reports what is wrong.
      if (!single.batcher.hasSeveralSlots && !isPermanent((error as Error).cause)) throw error;
    }
    if (!single.batcher.hasSeveralSlots || (await this.#hidesShards())) return single;
    this.#store = new RedisStore(createClusterClient(this.#client, this.settings), this.settings);
    void single.close();
    return this.#store;
  }

  /** Asks whether a server with several slots is a proxy for all of them. Without INFO, it counts as a Cluster node. */
  async #hidesShards(): Promise<boolean> {
    const { commandTimeout } = this.settings;
    const late = (): Error => unavailable(`Redis ${silenceOf(this.#client, commandTimeout)}`);
    const info = await new Timeouts(systemClock).limit(
      commandTimeout,
      this.#client.info().catch(() => ''),
      late,
    );
    return info !== '' && !/^cluster_enabled:1/m.test(info);
  }
}
