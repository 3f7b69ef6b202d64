import { redisBackend } from '../../../lib/backends/redis';
import { type RedisCluster, startCluster } from '../../support/servers/cluster';
import type { RedisServer as Node } from '../../support/servers/redis';
import { claimOf, timed } from './support';

let cluster: RedisCluster;
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster?.stop());

it('locks are kept while their slot moves to another node, and are free soon after their release', async () => {
  const slot = Number(await cluster.nodes[0]!.command('cluster', 'keyslot', '{a}'));
  const [from, to] = [0, 1].map((i) => cluster.nodes[(Math.floor((slot * 3) / 16_384) + i) % 3]!) as [Node, Node];
  const [fromId, toId] = (await Promise.all([from, to].map((node) => node.command('cluster', 'myid')))) as string[];
  const { host, port } = from;
  // The timeout is long because ioredis follows Cluster redirections for about a second before it reports why a release failed.
  const backend = redisBackend({ cluster: [{ host, port }], commandTimeout: '8s' });
  const modes = [{ mode: 'exclusive' }, { mode: 'shared', permits: Infinity }, { mode: 'shared', permits: 2 }] as const;
  const claims = modes.map((mode, i) => claimOf({ key: `a}${i}`, ...mode })); // all in one slot
  const grants = await Promise.all(claims.map(async (claim) => (await backend.acquire(claim))!));
  const renewed = modes.map(() => expect.any(Number) as unknown);

  await to.command('cluster', 'setslot', slot, 'importing', fromId!);
  await from.command('cluster', 'setslot', slot, 'migrating', toId!);
  expect(await backend.renew(grants)).toEqual(renewed);
  for (const key of (await from.command('cluster', 'getkeysinslot', slot, 100)) as string[]) {
    await from.command('migrate', host, to.port, key, 0, 5_000);
    expect(await backend.renew(grants)).toEqual(renewed);
  }
  const releases = grants.map((grant) => grant.release({ ok: true }));
  for (const release of releases) await expect(release).rejects.toThrow(/The Cluster is moving this lock/);

  for (const node of [to, from]) await node.command('cluster', 'setslot', slot, 'node', toId!);
  const took = await timed(async () => {
    for (const { key } of claims) await (await backend.acquire(claimOf({ key })))!.release({ ok: true });
  });
  expect(took).toBeLessThan(30_000); // the locks were released, since their expiry would take 60 s
  await backend.close!();
});
