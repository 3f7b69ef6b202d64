import { setTimeout as sleep } from 'node:timers/promises';
import { Redis as Redis5 } from 'ioredis5';
import { createClient } from 'redis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import { redisAt } from '../../../lib/backends/redis/url-store';
import { LockService } from '../../../lib/core/lock-service';
import { startCluster } from '../../support/servers/cluster';
import { freePort } from '../../support/servers/ports';
import { type ProxyOptions, subscribers, TcpProxy } from '../../support/servers/proxy';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { claimOf, serviceOn, untilNotifiable } from './support';

const KEYS = ['a', 'b', 'c'];

/** A Cluster node that owns all slots. The proxy hides the Cluster mode, as managed services with one address do. */
let node: RedisServer;
let proxy: TcpProxy;
let sent = '';

async function proxyOf(server: RedisServer, options: ProxyOptions): Promise<TcpProxy> {
  const started = new TcpProxy(server, await freePort(), options);
  await started.restore();
  return started;
}

const replacing = (from: string | RegExp, to: string) => (data: Buffer) =>
  Buffer.from(data.toString('latin1').replace(from, to), 'latin1');

beforeAll(async () => {
  node = await startRedis({ conf: ['cluster-enabled yes', `cluster-port ${await freePort()}`] });
  await node.command('cluster', 'addslotsrange', 0, 16_383);
  await until('all slots', async () => String(await node.command('cluster', 'info')).includes('cluster_state:ok'));
  await node.command('acl', 'setuser', 'default', '-cluster');
  proxy = await proxyOf(node, {
    rewrite: (request) => ((sent += request.toString()), request),
    rewriteReply: replacing(/cluster_enabled:1/g, 'cluster_enabled:0'),
  });
});
afterEach(() => node.command('flushall'));
afterAll(() => Promise.all([proxy?.close(), node?.stop()]));

async function refusals(): Promise<number> {
  return Number(/CROSSSLOT:count=(\d+)/.exec(String(await node.command('info', 'errorstats')))?.[1] ?? 0);
}

it.each<[string, () => RedisBackendOptions]>([
  ['ioredis 6', () => ({ url: proxy.url })],
  ['ioredis 5', () => ({ client: new Redis5(proxy.url, { lazyConnect: true }) })],
  ['node-redis', () => ({ client: createClient({ url: proxy.url }) })],
])('after one CROSSSLOT, all operations work with one slot per command: %s', async (_, target) => {
  const before = await refusals();
  const warn = jest.fn();
  const locks = await serviceOn(target(), { warn });
  const held = await Promise.all(KEYS.map((key) => locks.acquire(key)));
  const listed = [];
  for await (const { key } of locks.list()) listed.push(key);
  expect(listed.sort()).toEqual(KEYS);
  expect(sent).toMatch(/^scan\r$/m); // list() must send SCAN directly, since a script would scan only one shard

  const other = await serviceOn(target(), { warn });
  const waiting = Promise.all(KEYS.map((key) => other.run(key, () => key)));
  for (const key of KEYS) await untilNotifiable(node, key);
  await Promise.all(held.map((lock) => lock.release()));
  expect(await waiting).toEqual(KEYS);

  const once = () => Promise.all(KEYS.map(async (key) => (await locks.once(key, () => 1, { remember: '1h' })).ran));
  expect([await once(), await once()]).toEqual([KEYS.map(() => true), KEYS.map(() => false)]);
  await Promise.all([locks.close(), other.close()]);
  expect(await refusals()).toBe(before + 2);
  expect(warn).not.toHaveBeenCalled();
});

it('renewals that are the first batch with several slots keep their locks', async () => {
  const backend = redisBackend({ url: proxy.url, commandTimeout: '10s' });
  const grants = [];
  for (const key of KEYS) grants.push((await backend.acquire(claimOf({ key })))!);
  expect(await backend.renew(grants)).toEqual(KEYS.map(() => expect.any(Number)));
  await backend.close?.();
});

it('a refused batch is split with "replicas", and each lock still needs their confirmation', async () => {
  const locks = await serviceOn({ url: proxy.url, replicas: { atLeast: 1, timeout: 10 } }, { warn: () => undefined });
  await Promise.all(KEYS.map((key) => expect(locks.acquire(key)).rejects.toThrow('Only 0 of 1 replicas')));
  await locks.close();
});

it('"grace" warns once that it has no effect, and locks work', async () => {
  const warning = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  const locks = await serviceOn({ url: proxy.url, grace: '60s' });
  await Promise.all(KEYS.map((key) => locks.run(key, () => undefined)));
  await locks.close();
  expect(warning.mock.calls).toEqual([
    [expect.stringContaining('several shards behind one address'), expect.anything()],
  ]);
  warning.mockRestore();
});

it('a key prefix that spreads one lock over several slots is reported', async () => {
  const locks = await serviceOn(`${proxy.url}?keyPrefix={}`);
  await Promise.all(KEYS.map((key) => expect(locks.inspect(key)).rejects.toThrow('remove "{}" from "keyPrefix"')));
  await locks.close();
});

it("the CLI's backend does not take the address for a Cluster node", async () => {
  const locks = new LockService({ backend: redisAt(proxy.url), ttl: '60s' });
  // Returns an object, so that `until` does not retry a lock that is missing in Redis.
  const look = async (key: string) => ({ exists: await node.command('exists', `{nestlock:${key}}`) });
  const run = (key: string) => until('a lock', () => locks.run(key, () => look(key)));
  expect(await Promise.all(KEYS.map(run))).toEqual(KEYS.map(() => ({ exists: 1 })));
  await locks.close();
});

it('a real Cluster node still gives its error, even without the startup check', async () => {
  const cluster = await startCluster();
  const locks = new LockService({ backend: redisBackend({ url: cluster.nodes[0]!.url, commandTimeout: '10s' }) });
  try {
    const all = Promise.all([...'abcdefghijkl'].map((key) => locks.inspect(key)));
    await expect(all).rejects.toThrow('This is a node of a Cluster');
  } finally {
    await locks.close();
    await cluster.stop();
  }
});

it("a late grant's deadline does not depend on the clock of another lock's shard", async () => {
  const server = await startRedis();
  let lag = 0; // how far the clock of the next replying shard is behind, in µs
  const rewriteReply = (reply: Buffer): Buffer =>
    Buffer.from(
      reply.toString('latin1').replace(/:(\d{16})\r/, (_, time) => `:${Number(time) - lag}\r`),
      'latin1',
    );
  const shards = await proxyOf(server, { rewriteReply });
  const [holder, locks] = [await serviceOn(server.url), await serviceOn(shards.url)];
  try {
    const [first, second] = [await holder.acquire('a'), await holder.acquire('b')];
    const waiting = locks.acquire('a');
    await untilNotifiable(server, 'a');
    await locks.inspect('a'); // once this round trip ends, the reply to the earlier acquire('a') has arrived too
    lag = 500_000;
    const next = locks.run('b', () => undefined);
    await untilNotifiable(server, 'b');
    await locks.inspect('b');
    lag = 0;
    shards.hold('replies', subscribers);
    await first.release();
    await sleep(600);
    await shards.restore();
    const lock = await waiting;
    const left = Number(await server.command('pttl', '{nestlock:a}'));
    // The backend subtracts 1 % of the ttl for clock drift. The other shard's lag of 500 ms must not reduce that margin.
    expect(lock.remainingTime()).toBeLessThan(left - 500);
    await Promise.all([lock.release(), second.release(), next]);
  } finally {
    await Promise.all([holder.close(), locks.close()]);
    await Promise.all([shards.close(), server.stop()]);
  }
});
