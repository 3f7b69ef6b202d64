import type { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import type { LockBackend } from '../../../lib/core/backend';
import { Process } from '../process';
import type { World } from '../world';
import { MongoStore } from './mongodb';
import { RedisStore } from './redis';
import { SqlStore } from './sql';
import { Store } from './store';

/** The real memory backend. All simulated instances share one backend, whose timers run in the process `host`. */
export class MemoryStore extends Store {
  readonly host = new Process(this.world, 15, { seed: 0, latency: 0, hasOwnClock: false });
  readonly #backend = this.host.copy.get<typeof memoryBackend>('backends/memory/memory.backend', 'memoryBackend')();
  readonly connect = (): LockBackend => this.#backend;
  readonly locks = (): undefined => undefined;
  readonly lose = (): undefined => undefined;
}

/** A factory for each simulated store. The parameter `grace` receives the longest ttl of the run, in ms. */
export const STORES = {
  memory: (world) => new MemoryStore(world),
  redis: (world) => new RedisStore(world),
  'redis-polling': (world) => new RedisStore(world, { notifications: false }),
  'redis-grace': (world, grace) => new RedisStore(world, { grace }),
  'redis-sentinel': (world, grace) => new RedisStore(world, { grace }, true),
  postgres: (world) => new SqlStore(world, true),
  mysql: (world) => new SqlStore(world, false),
  mongodb: (world) => new MongoStore(world, true),
  'mongodb-standalone': (world) => new MongoStore(world, false),
} satisfies Record<string, (world: World, grace: number) => Store>;

export type StoreName = keyof typeof STORES;
export const STORE_NAMES = Object.keys(STORES) as StoreName[];
