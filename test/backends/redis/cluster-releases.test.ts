import { startCluster, type RedisCluster } from '../../support/servers/cluster';
import type { RedisServer } from '../../support/servers/redis';
import { serviceOn } from './support';

let cluster: RedisCluster;
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster?.stop());

it('a release that a node of a Cluster has lost is repeated, so that the lock is free at once', async () => {
  const nodes = { cluster: cluster.nodes.map(({ host, port }) => ({ host, port })) };
  const [a, b] = [await serviceOn(nodes, { ttl: 60_000 }), await serviceOn(nodes)];
  const lock = await a.acquire('k');
  const holds = (node: RedisServer): Promise<boolean> =>
    node.command('exists', '{nestlock:k}').then(
      (count) => count === 1,
      () => false, // another node owns the key's slot
    );
  const held = await Promise.all(cluster.nodes.map(holds));
  const node = cluster.nodes[held.indexOf(true)]!;
  await node.command('save');
  await lock.release();
  await node.kill();
  await node.start();
  await b.run('k', () => undefined, { waitTimeout: '40s' });
  await Promise.all([a.close(), b.close()]);
});
