import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import { untilQueued, proxyOf, serviceOn, timed, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

it('while connections break all the time, locks stay exclusive, all callers are served, and tokens increase', async () => {
  const { server } = zookeeper;
  const options = { sessionTimeout: 8_000, commandTimeout: '30s' };
  const proxies = [await proxyOf(server), await proxyOf(server), await proxyOf(server)];
  const services: LockService[] = [];
  for (const { connectString } of proxies)
    services.push(await serviceOn({ ...options, connect: connectString }, { ttl: 8_000, waitTimeout: '60s' }));
  let isOver = false;
  const breaking = proxies.map(async (proxy, i) => {
    while (!isOver) {
      await sleep(100 + 67 * i);
      if (i === 1) proxy.drop('replies');
      await sleep(20);
      proxy.cut();
      await proxy.restore();
      // Reconnecting takes longer on a slow machine. Scale the pause, so that the callers make progress between two faults.
      const away = await timed(() => until('a connection', () => isOver || proxy.connections > 0));
      await sleep(2 * away);
    }
  });
  let inside = 0;
  let newest = 0n;
  let count = 0;
  const work = async (locks: LockService): Promise<void> => {
    for (let i = 0; i < 8; i++) {
      await locks.run('k', async ({ fencingToken }) => {
        expect(++inside).toBe(1);
        expect(fencingToken).toBeGreaterThan(newest);
        newest = fencingToken;
        await sleep(5);
        inside--;
        count++;
      });
    }
  };
  await Promise.all(services.flatMap((locks) => [work(locks), work(locks)]));
  isOver = true;
  await Promise.all(breaking);
  expect(count).toBe(48);
  await untilQueued(server, 'k', 0);
});
