// Runs as a child process of tests such as backends/all/process-exit.test.ts. Only nestlock can keep this process alive.
import { subscribe } from 'node:diagnostics_channel';
import { createRequire } from 'node:module';
import type * as IoRedis from 'ioredis';
import type * as NodeRedis from 'redis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import type { LockBackend } from '../../../lib/core/backend';
import { LockService } from '../../../lib/core/lock-service';
import { type BackendChoice, makeBackend, LONG_TIMEOUT_OPTIONS } from './backend-choice';

type ClientWay = 'node-redis' | 'node-redis-cluster' | 'client' | 'cluster client';
export type BackendSetup = BackendChoice | [ClientWay, url: string, options?: RedisBackendOptions];

// Load the drivers lazily, because loading them takes longer than everything else.
const load = createRequire(__filename);
const ioredis = () => load('ioredis') as typeof IoRedis;
const nodeRedis = () => load('redis') as typeof NodeRedis;

function backendOf(way: BackendSetup): LockBackend {
  switch (way[0]) {
    case 'node-redis':
      return redisBackend({ client: nodeRedis().createClient({ url: way[1] }), ...LONG_TIMEOUT_OPTIONS, ...way[2] });
    case 'node-redis-cluster':
      return redisBackend({
        client: nodeRedis().createCluster({ rootNodes: [{ url: way[1] }] }),
        ...LONG_TIMEOUT_OPTIONS,
      });
    case 'client':
      return redisBackend({ client: new (ioredis().Redis)(way[1], { lazyConnect: true }), ...LONG_TIMEOUT_OPTIONS });
    case 'cluster client':
      return redisBackend({
        client: new (ioredis().Cluster)([way[1]], { lazyConnect: true }),
        ...LONG_TIMEOUT_OPTIONS,
      });
    default:
      return makeBackend(way);
  }
}

const KEY = String(process.pid);

/** Discards warnings: some scenarios lose their lock or have no store, and the test expects no output on stderr. */
const warn = (): void => undefined;

/** The scenarios that the process can run before it exits. The exit code is 0 if the scenario completed. */
const WORK = {
  async nothing(locks: LockService) {
    const lock = await locks.acquire(KEY);
    const waiting = locks.run(KEY, () => undefined);
    setTimeout(() => void lock.release(), 100);
    await waiting;
  },
  async 'a call, and process.exit()'(locks: LockService) {
    await locks.run(KEY, () => undefined);
    process.exit();
  },
  async 'a call, and close()'(locks: LockService) {
    await locks.run(KEY, () => undefined);
    await locks.close();
  },
  /**
   * Waits for a held lock, then closes the services. The waiter uses a second `LockService`, so that it waits in the store instead of in
   * the holder's in-process queue.
   */
  async 'a wait, and close()'(locks: LockService) {
    const other = new LockService({ backend: backendOf(way), waitTimeout: Infinity, warn });
    const lock = await locks.acquire(KEY);
    subscribe('nestlock:contended', () => setTimeout(() => void lock.release(), 500));
    await other.run(KEY, () => undefined);
    await Promise.all([locks.close(), other.close()]);
  },
  async 'a section that waits for its signal'(locks: LockService) {
    const wait = ({ signal }: { signal: AbortSignal }): Promise<unknown> => {
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    };
    process.exitCode = 1;
    await locks.run(KEY, wait, { maxHold: 1_500 }).catch(() => undefined);
    process.exitCode = 0;
  },
  /** Calls `close()` shortly after starting a `run()`. The process must stay alive while `close()` waits for the pending acquisition. */
  async 'the end'(locks: LockService) {
    process.exitCode = 1;
    locks.run(KEY, () => undefined).catch(() => undefined);
    setTimeout(() => {
      void locks.close().then(() => (process.exitCode = 0));
    }, 50);
    await Promise.resolve();
  },
  async 'a handle'(locks: LockService) {
    const lock = await locks.acquire(KEY);
    process.exitCode = 1;
    const release = (): void => {
      process.exitCode = 0;
      void lock.release();
    };
    // The timer is unreferenced, so that only the held lock can keep the process alive until the release.
    setTimeout(release, 1_500).unref();
  },
};

export type Work = keyof typeof WORK;

const [way, work] = JSON.parse(process.argv[2]!) as [BackendSetup, Work];
process.disconnect!(); // closes the IPC channel: the test only observes the exit
void WORK[work](new LockService({ backend: backendOf(way), ttl: 60_000, warn }));
