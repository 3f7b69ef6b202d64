import { setTimeout as sleep } from 'node:timers/promises';
import { Requests } from '../../../lib/backends/zookeeper/requests';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import { untilQueued, serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();
/** Long enough that no renewal happens during a test. After a renewal, holders would add watches on their own nodes. */
const options = { sessionTimeout: 60_000 };
const init = { ttl: 60_000 };

/** Counts how often any service reads the queue of a lock. */
const queueReads = jest.spyOn(Requests.prototype, 'children');

async function watches(): Promise<number> {
  return Number(/Total watches:(\d+)/.exec(await zookeeper.server.fourLetter('wchs'))![1]);
}

/** Waits until the server has `count` watches, which means that all waiters have read the queue and are idle. */
async function untilWatches(count: number): Promise<void> {
  await until(`${count} watches`, async () => (await watches()) === count);
}

async function services(count: number): Promise<LockService[]> {
  const made: LockService[] = [];
  const connect = zookeeper.server.connectString;
  for (let i = 0; i < count; i++) made.push(await serviceOn({ ...options, connect }, init));
  return made;
}

it('each exclusive waiter has one watch, and each release wakes one waiter', async () => {
  const { server } = zookeeper;
  const COUNT = 12;
  const [holder, ...others] = await services(COUNT + 1);
  let lock = await holder!.acquire('k');
  const waiting: Promise<Awaited<ReturnType<LockService['acquire']>>>[] = [];
  for (const [i, each] of others.entries()) {
    waiting.push(each.acquire('k'));
    await untilQueued(server, 'k', i + 2);
  }
  await untilWatches(COUNT);
  for (let left = COUNT; left > 0; left--) {
    expect(await watches()).toBe(left);
    queueReads.mockClear();
    await lock.release();
    lock = await waiting[COUNT - left]!;
    await sleep(100);
    expect(queueReads).toHaveBeenCalledTimes(1);
  }
  expect(await watches()).toBe(0);
  await lock.release();
});

it('readers behind two writers are woken only when the second writer leaves', async () => {
  const { server } = zookeeper;
  const [first, second, readers, more] = await services(4);
  const one = await first!.acquire('k');
  const waiting = second!.acquire('k');
  await untilQueued(server, 'k', 2);
  const shared = { mode: 'shared' } as const;
  const reading = Array.from({ length: 10 }, (_, i) => (i % 2 ? readers! : more!).acquire('k', shared));
  await untilQueued(server, 'k', 12);
  await untilWatches(3); // one watch for the second writer, and one for each session with readers
  queueReads.mockClear();
  await one.release();
  const two = await waiting;
  await sleep(300);
  expect(queueReads).toHaveBeenCalledTimes(1);
  expect(await watches()).toBe(2);
  queueReads.mockClear();
  await two.release();
  const held = await Promise.all(reading);
  expect(queueReads).toHaveBeenCalledTimes(10);
  expect(await watches()).toBe(0);
  for (const lock of held) await lock.release();
});

it('a waiter that gives up wakes only the one behind it, which goes on waiting', async () => {
  const { server } = zookeeper;
  const [holder, leaver, last] = await services(3);
  const lock = await holder!.acquire('k');
  const leaving = new AbortController();
  const gone = leaver!.acquire('k', { signal: leaving.signal });
  gone.catch(() => undefined);
  await untilQueued(server, 'k', 2);
  const waiting = last!.acquire('k');
  await untilQueued(server, 'k', 3);
  await untilWatches(2);
  queueReads.mockClear();
  leaving.abort();
  await expect(gone).rejects.toBe(leaving.signal.reason);
  await until('a look', () => queueReads.mock.calls.length > 0);
  await sleep(300);
  expect(queueReads).toHaveBeenCalledTimes(1);
  expect(lock.held).toBe(true);
  await lock.release();
  await (await waiting).release();
});

it('waiters for permits are woken together, and each process looks only once for all of its own', async () => {
  const { server } = zookeeper;
  const [holders, waiters] = await services(2);
  const terms = { permits: 3 };
  const held = await Promise.all([1, 2, 3].map(() => holders!.acquire('k', terms)));
  const waiting = [1, 2, 3].map(() => waiters!.acquire('k', terms));
  await untilQueued(server, 'k', 6);
  await until('that all have looked', async () => {
    queueReads.mockClear();
    await sleep(300);
    return queueReads.mock.calls.length === 0;
  });
  await held[1]!.release();
  await Promise.race(waiting);
  await sleep(300);
  expect(queueReads).toHaveBeenCalledTimes(1);
  await held[0]!.release();
  await held[2]!.release();
  const got = await Promise.all(waiting);
  expect(queueReads.mock.calls.length).toBeLessThanOrEqual(3);
  for (const lock of got) await lock.release();
});
