import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { startCluster } from '../../../support/servers/cluster';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { until, untilRenewed } from '../../../support/servers/until';
import { bootWith, withLongTimeout } from './rejected-configurations';

/** The ACL rules that docs/backends/redis.md recommends. */
const [rules] = /(?<=^ACL SETUSER locks ).*$/m.exec(
  readFileSync(join(__dirname, '../../../../docs/backends/redis.md'), 'utf8'),
)!;

let server: RedisServer;

beforeAll(async () => {
  server = await startRedis();
});
afterAll(() => server?.stop());

async function urlFor(...more: string[]): Promise<string> {
  await server.command('acl', 'setuser', 'locks', 'reset', ...rules.split(' '), '>pw', ...more);
  return `redis://locks:pw@${server.host}:${server.port}`;
}

test('with the documented rights, locks are granted, waited for, handed on and renewed', async () => {
  const url = await urlFor();
  expect(await bootWith(url)).toEqual([]);
  const [a, b, c] = [1, 2, 3].map(() => new LockService({ backend: redisBackend(withLongTimeout(url)), ttl: '15s' }));
  const first = await a!.acquire('k');
  const waiting = b!.acquire('k', { mode: 'shared' });
  const limited = c!.acquire('k', { permits: 2 });
  await until('subscriptions', async () => {
    const channels = (await server.command('pubsub', 'channels', 'nestlock:wake:*')) as string[];
    return channels.length === 2;
  });
  await untilRenewed(first);
  await first.release();
  await (await waiting).release();
  await (await limited).release();
  await Promise.all([a, b, c].map((each) => each!.close()));
});

test('with the documented rights and SCAN, the locks can be listed', async () => {
  const locks = new LockService({ backend: redisBackend(withLongTimeout(await urlFor('+scan'))) });
  const lock = await locks.acquire('order:1');
  const listed: string[] = [];
  for await (const { key } of locks.list()) listed.push(key);
  expect(listed).toEqual(['order:1']);
  await lock.release();
  await locks.close();
});

test('with the documented rights for a Cluster, locks are granted and waited for', async () => {
  const cluster = await startCluster();
  try {
    const more = ['>pw', '+cluster|slots', '+cluster|info'];
    for (const node of cluster.nodes) await node.command('acl', 'setuser', 'locks', ...rules.split(' '), ...more);
    const redisOptions = { username: 'locks', password: 'pw' };
    const target = { cluster: cluster.nodes.map(({ host, port }) => ({ host, port })), options: { redisOptions } };
    expect(await bootWith(target)).toEqual([]);
    const [a, b] = [1, 2].map(() => new LockService({ backend: redisBackend(withLongTimeout(target)) }));
    const first = await a!.acquire('k');
    const waiting = b!.acquire('k');
    await first.release();
    await (await waiting).release();
    await Promise.all([a, b].map((each) => each!.close()));
  } finally {
    await cluster.stop();
  }
});

test('keys with another prefix are refused, and the error says what to do', async () => {
  const url = await urlFor();
  const locks = new LockService({ backend: redisBackend(withLongTimeout(url)), prefix: 'other:' });
  await expect(locks.acquire('k')).rejects.toThrow(
    /NOPERM .*Allow this user to run EVALSHA, EVAL and the commands in the script/,
  );
  await locks.close();
});

test('a user who may not run a command of the script is refused, and the error says what to do', async () => {
  const url = await urlFor('-set');
  const locks = new LockService({ backend: redisBackend(withLongTimeout(url)) });
  await expect(locks.acquire('k')).rejects.toThrow(/Redis cannot be used.*Allow this user to run EVALSHA, EVAL/);
  await locks.close();
});

test('without rights on channels, waiters poll, and one warning says so', async () => {
  const url = await urlFor('resetchannels');
  const warn = jest.spyOn(process, 'emitWarning').mockImplementation();
  const [a, b] = [1, 2].map(() => new LockService({ backend: redisBackend(withLongTimeout(url)), ttl: '60s' }));
  const first = await a!.acquire('k');
  const waiting = b!.acquire('k');
  await until('a warning', () => warn.mock.calls.length > 0);
  const start = performance.now();
  await first.release();
  await (await waiting).release();
  expect(performance.now() - start).toBeLessThan(10_000); // well below the usual retry interval of 20 s (ttl / 3)
  await Promise.all([a, b].map((each) => each!.close()));
  const said = warn.mock.calls.map(([message]) => String(message));
  warn.mockRestore();
  expect(said).toEqual([expect.stringContaining('Allow the user to SUBSCRIBE and PUBLISH to "nestlock:wake:*"')]);
});
