// A child process of memory-leaks.test.ts, run with `--expose-gc`: measures the heap bytes that remain per released lock.
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { of, lastValueFrom, type Observable } from 'rxjs';
import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import { LockService } from '../../../lib/core/lock-service';
import { DistributedLock } from '../../../lib/nest/decorators/distributed-lock.decorator';
import { attachLocks } from '../../../lib/testing';

const LOCKS = 30_000;
const AT_ONCE = 100;

const backend = Object.assign(memoryBackend(), { acquireWithin: async () => 1n });
const locks = new LockService({ backend, waitTimeout: '1m' });
/** A long-lived signal, as in an application that passes the same signal to every call. */
const { signal } = new AbortController();
/** Simulates the async context of a request. */
const context = new AsyncLocalStorage<{ readonly entities: Buffer }>();

class Orders {
  @DistributedLock('order:{id}')
  async ship(id: string) {
    return id;
  }

  @DistributedLock('order:{id}', { returns: 'observable' })
  watch(id: string): Observable<string> {
    return of(id);
  }
}
const orders = attachLocks(new Orders(), locks);

const nothing = (): void => undefined;
const STYLES: Record<string, (key: string) => Promise<unknown>> = {
  run: (key) => locks.run(key, nothing),
  'run, with a signal that lives as long as the process': (key) => locks.run(key, nothing, { signal }),
  'run, on one key': () => locks.run('hot', nothing),
  'run, on two keys': (key) => locks.run([key, `${key}b`], (lock) => void lock.signal),
  'run, with lock.signal': (key) => locks.run(key, (lock) => void lock.signal),
  'run, with minHold': (key) => locks.run(key, nothing, { minHold: 1 }),
  'run, with maxHold': (key) => locks.run(key, nothing, { maxHold: '1h' }),
  'run, within another': (key) => locks.run(key, () => locks.run(key, nothing, { reentrant: true })),
  'run, shared': (key) => locks.run(key, nothing, { permits: 3 }),
  'run, without confirmation': (key) => locks.run(key, nothing, { confirmRelease: false }),
  tryRun: (key) => locks.tryRun(key, nothing),
  'tryRun, busy': () => locks.run('busy', () => locks.tryRun('busy', nothing)),
  acquire: async (key) => (await locks.acquire(key, { signal })).release(),
  tryAcquire: async (key) => (await locks.tryAcquire(key, { signal }))!.release(),
  acquireWithin: (key) => locks.acquireWithin({}, key, { signal }),
  '@DistributedLock': (key) => orders.ship(key),
  '@DistributedLock, an Observable': (key) => lastValueFrom(orders.watch(key)),
};

async function heapAfter(style: (key: string) => Promise<unknown>, count: number): Promise<number> {
  for (let i = 0; i < count; i += AT_ONCE) {
    const call = (_: unknown, n: number): Promise<unknown> =>
      context.run({ entities: Buffer.alloc(8) }, () => style(`k${i + n}`));
    await Promise.all(Array.from({ length: AT_ONCE }, call));
  }
  for (let i = 0; i < 4; i++) {
    await new Promise((resolve) => setTimeout(resolve, 5));
    globalThis.gc!();
  }
  return process.memoryUsage().heapUsed;
}

async function main(): Promise<void> {
  const bytes: Record<string, number> = {};
  for (const [name, style] of Object.entries(STYLES)) {
    const before = await heapAfter(style, LOCKS / 10);
    bytes[name] = Math.round((await heapAfter(style, LOCKS)) - before) / LOCKS;
  }
  process.send!(bytes);
  process.disconnect!();
}
void main();
