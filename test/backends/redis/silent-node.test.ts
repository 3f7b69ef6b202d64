import { type RedisCluster, startCluster } from '../../support/servers/cluster';
import { until } from '../../support/servers/until';
import { proxiesOf, serviceOn, useRedis } from './support';

useRedis(); // only for its cleanup of services and proxies
let cluster: RedisCluster;
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster?.stop());

it('a silent node of a Cluster ends only the locks on that node', async () => {
  const { proxies, options } = await proxiesOf(cluster);
  const locks = await serviceOn({ ...options, commandTimeout: '5s' }, { ttl: 15_000 });
  const keys = Array.from({ length: 12 }, (_, i) => `k${i}`); // some on each node
  const held = await Promise.all(keys.map((key) => locks.acquire(key)));
  const theirs = (await cluster.nodes[0]!.command('keys', '*')) as string[];
  const areTheirs = keys.map((key) => theirs.includes(`{nestlock:${key}}`));
  expect(new Set(areTheirs)).toEqual(new Set([true, false]));
  proxies[0]!.drop('both');
  await until('the loss of theirs', () => held.every(({ signal }, i) => signal.aborted || !areTheirs[i]));
  expect(held.map((lock) => lock.held)).toEqual(areTheirs.map((isTheirs) => !isTheirs));
  await proxies[0]!.restore();
  for (const lock of held) await lock.release();
});
