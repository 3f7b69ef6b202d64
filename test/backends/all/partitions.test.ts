import { type Host, startNetwork, whereNetworksWork } from '../../support/servers/network';
import type { RedisServer } from '../../support/servers/redis';
import { startSentinel } from '../../support/servers/sentinel';
import { until } from '../../support/servers/until';
import { Worker } from '../../support/processes/worker';

const TTL = 3_000;

const closers: (() => Promise<unknown>)[] = [];
afterAll(async () => {
  for (const close of closers.reverse()) await close();
});

// The old primary accepts writes for 10 s after the partition, because it counts its replicas as connected for that long. A holder that can
// still reach the old primary can therefore renew its lock even after a replica has been promoted and its `grace` period has passed.
whereNetworksWork(test)('a held lock is not given to a process that a cut network parts from the holder', async () => {
  const network = await startNetwork();
  closers.push(() => network.close());
  for (let i = 0; i < 5; i++) await network.addHost();
  const [near, far, before, ...others] = network.hosts as [Host, Host, Host, Host, Host];
  const group = await startSentinel({ hosts: [before, ...others] });
  closers.push(() => group.stop());
  const workerOn = async (host: Host, ...sentinels: readonly RedisServer[]): Promise<Worker> => {
    const addresses = sentinels.map(({ host, port }) => ({ host, port }));
    const options = {
      name: group.name,
      sentinels: addresses,
      grace: TTL,
      commandTimeout: '1s',
    };
    const worker = await Worker.start(['redis', options], { ttl: TTL }, {}, host.enter());
    closers.push(() => worker.kill());
    return worker;
  };
  /** Acquires the lock, and retries while the servers are unreachable. */
  const take = (worker: Worker): Promise<unknown> =>
    until('the lock', () => worker.ask('acquire', 'k', { waitTimeout: '1m' }));

  const holder = await workerOn(near, ...group.sentinels);
  const other = await workerOn(far, ...group.sentinels.slice(1));
  await take(holder);
  const heal = await network.cut([before, near], [...others, far]);
  await group.setDownAfter(1_000);
  const [, sentinel] = group.sentinels as [RedisServer, RedisServer];
  await until('a new primary', async () => {
    const [host] = (await sentinel.command('sentinel', 'get-master-addr-by-name', group.name)) as [string];
    return host !== before.address;
  });
  await take(other);
  await other.ask('release', 'k');
  const [first, second] = [await holder.ask('observed', 'k'), await other.ask('observed', 'k')];
  const pause = (BigInt(second.since) - BigInt(first.heldAt!)) / 1_000_000n; // in ms
  expect(Number(pause)).toBeGreaterThanOrEqual(0);

  await heal();
  await take(holder);
});
