// A shutdown shortens a lock to the rest of its `minHold`. The failure of that request must not release the lock.
import { setTimeout as sleep } from 'node:timers/promises';
import { Scenario } from '../../support/faults/scenario';
import { type Store, STORES } from '../../support/faults/stores';
import { until } from '../../support/servers/until';

async function play(scenario: Scenario): Promise<void> {
  // The request must fail before its reply arrives: in Redis because the backend closes after one second, and otherwise by a timeout.
  const commandTimeout = scenario.store === STORES.redis ? 15_000 : 1_300;
  const proxy = await scenario.proxy();
  const [job, other] = await Promise.all([scenario.service({ at: proxy, commandTimeout }), scenario.service()]);
  const keys = { exclusive: {}, semaphore: { permits: 1 } };
  // Concurrent calls make Redis check its topology now. Otherwise, the shutdown would wait for that check and send nothing else.
  await Promise.all(
    Object.entries(keys).map(([key, options]) =>
      until('a run', () => job.run(key, () => true, { ...options, minHold: '10m' }).catch(() => false)),
    ),
  );
  proxy.hold('replies');
  await Promise.all([job.close(), sleep(1_500).then(() => proxy.restore())]);
  expect(await Promise.all(Object.keys(keys).map((key) => other.tryAcquire(key)))).toEqual([null, null]);
}

for (const name of ['redis', 'postgres-lease', 'mysql-lease', 'mongodb'] as const) {
  const store: Store = STORES[name];
  (store.isSkipped ? test.skip : test)(`${name}: a late reply during a shutdown does not end minHold`, async () => {
    const place = await store.start();
    await Scenario.play(store, place, { name, play }).finally(() => place.stop());
  });
}
