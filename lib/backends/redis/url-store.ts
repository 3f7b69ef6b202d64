import type { LockBackend } from '../../core/backend';
import { LockConfigError, LockUnavailableError } from '../../core/errors';
import { ConnectingBackend, type LockStore } from '../kit/connecting-backend';
import { ClusterDetection } from './cluster-detection';
import { resolveRedisOptions } from './connection/options';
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
  return new ConnectingBackend('redis', () => urlStore(new ClusterDetection(settings)), features);
}

/** Returns a store that forwards each call, once the server has shown whether it belongs to a Cluster. */
function urlStore(detection: ClusterDetection): LockStore {
  const forward = <Rest extends unknown[], Result>(method: (key: string, ...rest: Rest) => Promise<Result>) => {
    return async (key: string, ...rest: Rest): Promise<Result> => method.call(await detection.find(key), key, ...rest);
  };
  const { inspect, free, recall, remember, forget } = RedisStore.prototype;

  return {
    inspect: forward(inspect),
    free: forward(free),
    recall: forward(recall),
    remember: forward(remember),
    forget: forward(forget),
    renew: (grants) => detection.store.renew(grants),
    close: () => detection.store.close(),

    get place() {
      return detection.store.place;
    },

    async check() {
      try {
        const store = await detection.find('nestlock:');
        return await store.check();
      } catch (error) {
        if (error instanceof LockUnavailableError) return error.message;
        throw error;
      }
    },

    async acquire(claim) {
      const store = await detection.find(claim.key);
      claim.signal.throwIfAborted();
      return store.acquire(claim);
    },

    async *list(prefix) {
      const store = await detection.find(prefix);
      yield* store.list(prefix);
    },
  };
}
