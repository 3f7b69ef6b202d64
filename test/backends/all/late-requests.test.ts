// A connection breaks, and nestlock repeats its request on another connection. The network delivers the first copy after `detach`.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import { Scenario } from '../../support/faults/scenario';
import { type Place, type Store, STORES } from '../../support/faults/stores';
import type { Connection, TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';

const TICKET_TTL = 3_600_000;

/** Breaks the next connection that sends the key, and withholds its request until `proxy.restore()`. Returns a check whether it has. */
function stall(proxy: TcpProxy, key: string): () => boolean {
  let stalled: Connection | undefined;
  proxy.hold('requests', (each) => {
    if (!stalled && each.sent.includes(key)) {
      stalled = each;
      proxy.dropClients((connection) => connection === each);
    }
    return each === stalled;
  });
  return () => stalled !== undefined;
}

type Acquire = (locks: LockService, proxy: TcpProxy, scenario: Scenario) => Promise<Lock>;

/** The ways to get a lock for which a request is still in the network. */
const REQUESTS: Record<string, Acquire> = {
  acquisition: (locks, proxy, { key }) => (stall(proxy, key), locks.acquire(key)),
  async 'batch of acquisitions'(locks, proxy, { key }) {
    stall(proxy, key);
    const keys = ['a', 'b', 'c', 'd', 'e', key];
    return (await Promise.all(keys.map((each) => locks.acquire(each)))).at(-1)!;
  },
  async renewal(locks, proxy, { key }) {
    const lock = await locks.acquire(key);
    await until('a renewal', stall(proxy, key));
    return lock;
  },
  async resume(locks, proxy, scenario) {
    const first = await scenario.service();
    const ticket = await first.detach(await first.acquire(scenario.key));
    stall(proxy, scenario.key);
    return locks.resume(ticket);
  },
};

async function play(scenario: Scenario, acquire: Acquire): Promise<void> {
  const proxy = await scenario.proxy();
  const [locks, worker] = await Promise.all([scenario.service({ at: proxy }), scenario.service()]);
  await Promise.all(['x', 'y'].map((each) => locks.run(each, () => undefined)));
  const ticket = await locks.detach(await acquire(locks, proxy, scenario), { ttl: TICKET_TTL });
  await proxy.restore();
  await sleep(1_000);
  expect((await worker.inspect(scenario.key)).holders[0]!.remainingTime).toBeGreaterThan(TICKET_TTL / 2);
  expect((await worker.resume(ticket)).held).toBe(true);
}

for (const storeName of ['redis', 'postgres-lease', 'mysql-lease', 'mongodb'] as const) {
  const store: Store = STORES[storeName];
  (store.isSkipped ? describe.skip : describe)(`${storeName}`, () => {
    let place: Place;
    beforeAll(async () => void (place = await store.start()));
    afterAll(() => place.stop());

    test.concurrent.each(Object.entries(REQUESTS))('a late %s does not shorten a detached lock', (name, acquire) =>
      Scenario.play(store, place, { name, play: (scenario) => play(scenario, acquire) }),
    );

    test('a shutdown still shortens locks to their minHold', () =>
      Scenario.play(store, place, {
        name: 'minHold',
        async play(scenario) {
          const [job, other] = await Promise.all([scenario.service({ ttl: TICKET_TTL }), scenario.service()]);
          const keys = ['job-1', 'job-2', 'job-3', 'job-4', 'job-5', 'job-6']; // enough for a batch
          for (const key of keys) await job.run(key, () => undefined, { minHold: '10m' });
          await job.close();
          for (const key of keys)
            expect((await other.inspect(key)).holders[0]!.remainingTime).toBeLessThan(TICKET_TTL / 2);
        },
      }));
  });
}
