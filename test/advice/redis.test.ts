// Follows the messages about the settings of Redis.
import { redisBackend, type RedisBackendOptions } from 'nestlock/redis';
import { readPage } from '../docs/pages';
import { errorOf, log } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { type RedisOptions, type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { expectExclusion, open, printed, takeWarning } from './support';

const servers: RedisServer[] = [];
afterAll(() => Promise.all(servers.map((server) => server.stop())));
afterEach(() => jest.restoreAllMocks());

async function start(options?: RedisOptions): Promise<RedisServer> {
  const server = await startRedis(options);
  servers.push(server);
  return server;
}

const backendOn = (url: string, options: RedisBackendOptions = {}) =>
  redisBackend({ url, ...LONG_TIMEOUT_OPTIONS, ...options });

/** Returns a function that resolves with the first process warning that contains a text. */
function watchWarnings(): (text: string) => Promise<string> {
  const { mock } = jest.spyOn(process, 'emitWarning').mockImplementation();
  const all = () => [...mock.calls.map(([message]) => String(message)), ...log.warnings];
  return (text) => until(`a warning with ${text}`, () => all().find((message) => message.includes(text)));
}

it('a server that a cache has filled grants locks after the cache has moved and eviction is off', async () => {
  const server = await start({ conf: ['maxmemory-policy allkeys-lru'] });
  await server.command('eval', "for i = 1, 200 do redis.call('SET', 'cache:' .. i, string.rep('x', 50000)) end", 0);
  const neighbour = await open(backendOn(server.url));
  const warning = takeWarning();
  const held = await neighbour.acquire('held');

  expect(warning).toContain('first move the cache to another server, and delete only its keys');
  await server.command('del', ...((await server.command('keys', 'cache:*')) as string[]));
  await server.command('config', 'set', 'maxmemory-policy', printed(warning, /Then set the policy to (\w+)/));
  await server.command('config', 'set', 'maxmemory', '8mb'); // less than the cache needed

  const locks = await open(backendOn(server.url));
  expect(log.warnings).toEqual([]);
  expect(await locks.tryAcquire('held')).toBeNull();
  await expectExclusion(locks, neighbour);
  await held.release();
});

it('the printed "min-replicas-to-write" stops a replaced primary, whose error does not advise to undo that', async () => {
  const primary = await start();
  const replica = await start({ conf: [`replicaof ${primary.host} ${primary.port}`] });
  await until('the replica', () => primary.countReplicas());
  await (await open(backendOn(primary.url, { grace: '30s' }))).close();

  const warning = takeWarning();
  expect(warning).toContain('with CONFIG SET');
  const setting = printed(warning, /Set "(.*?)" in redis\.conf/);
  await primary.command('config', 'set', ...setting.split(' '));
  await replica.command('replicaof', 'no', 'one');
  await until('the loss of the replica', async () => (await primary.countReplicas()) === 0);

  const stale = await open(backendOn(primary.url));
  const { message } = await errorOf(stale.acquire('seat', { waitTimeout: 0 }));
  expect(message).toMatch(/restore the replicas, or connect to the new primary\.$/);

  await expectExclusion(await open(backendOn(replica.url)), await open(backendOn(replica.url)));
});

it('an added replica confirms the locks that "replicas.atLeast" has refused', async () => {
  const primary = await start();
  const locks = await open(backendOn(primary.url, { replicas: { atLeast: 1, timeout: '9s' } }));
  expect(takeWarning()).toContain('Restore or add replicas');

  const replica = await start({ conf: [`replicaof ${primary.host} ${primary.port}`] });
  await until('the replica', () => primary.countReplicas());
  await locks.run('seat', async () => expect(await replica.command('exists', '{nestlock:seat}')).toBe(1));
});

it("another prefix leaves another program's data as it is", async () => {
  const server = await start();
  await server.command('hset', '{app:seat}', 'row', '7');
  const locks = await open(backendOn(server.url), { prefix: 'app:' });
  const { message } = await errorOf(locks.acquire('seat'));
  expect(message).toContain('stop all instances, and give them another "prefix"');
  expect(message).not.toContain('delete');

  const moved = () => open(backendOn(server.url), { prefix: 'locks:' });
  await expectExclusion(await moved(), await moved());
  expect(await server.command('hget', '{app:seat}', 'row')).toBe('7');
});

it('a ttl within "grace" ends the warning, and the lock survives a restart without data', async () => {
  const server = await start();
  const warningWith = watchWarnings();
  const service = () => open(backendOn(server.url, { grace: '30s' }));
  const before = await service();
  await before.run('seat', () => undefined, { ttl: '1m' });
  await before.close();

  const warning = await warningWith('"grace" is');
  expect(warning).toMatch(/Lower the "ttl" .* Otherwise, raise "grace"/);
  const ttl = Number(printed(warning, /"grace" is (\d+) ms/));

  const holder = await service();
  const lock = await holder.acquire('seat', { ttl });
  await server.restartEmpty();
  await until('the restored lock', () => server.command('exists', '{nestlock:seat}'));
  expect(lock.held).toBe(true);
  expect(process.emitWarning).toHaveBeenCalledTimes(1);
  await lock.release();
});

it('the printed ACL rules suffice with "prefix", "keyPrefix" and "grace"', async () => {
  const server = await start();
  const warningWith = watchWarnings();
  const allow = (...rules: string[]) => server.command('acl', 'setuser', 'locks', ...rules);
  const url = `redis://locks:password@${server.host}:${server.port}/?keyPrefix=app:`;
  const service = (options?: RedisBackendOptions) => open(backendOn(url, options), { prefix: 'shop:' });

  await allow('on', '>password', '+info', '+publish', 'resetchannels', '&orders');
  const { message } = await errorOf((await service()).acquire('seat'));
  const page = readPage(printed(message, /(docs\/backends\/redis\.md)#acl-permissions/));
  const rule = printed(page.text, /^ACL SETUSER locks (.*)/m).replace('resetchannels ', '');
  expect(page.text).toMatch(/For an existing user, omit[^.]*`resetchannels`/);
  const pattern = printed(page.text, /add its pattern, such as `~(.*?)`/);
  await allow(...rule.split(' '), `~app:${pattern}`);
  await expectExclusion(await service(), await service());
  expect(await server.command('acl', 'list')).toContainEqual(expect.stringContaining('&orders'));

  const withoutKeys = await service({ grace: '30s' });
  await withoutKeys.run('seat', () => undefined);
  const keys = printed(await warningWith('has no effect'), /access the keys "(.*?)", preceded by your "keyPrefix"/);
  await allow(`~app:${keys}`);

  await expectExclusion(await service({ grace: '30s' }), await service({ grace: '30s' }));
  expect(await server.command('zcard', 'app:{nestlock:}:members')).toBeGreaterThanOrEqual(2);
});
