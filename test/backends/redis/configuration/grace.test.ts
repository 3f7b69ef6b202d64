import { LockService } from 'nestlock';
import { redisBackend, type RedisBackendOptions } from 'nestlock/redis';
import { startCluster } from '../../../support/servers/cluster';
import { startRedis } from '../../../support/servers/redis';
import { bootWith, withLongTimeout } from './rejected-configurations';
import { RIGHTS } from './acl-commands';

const grace = '30s';

async function expectLocks(options: RedisBackendOptions, prefix = 'nestlock:'): Promise<void> {
  const locks = new LockService({ backend: redisBackend(withLongTimeout(options)), prefix });
  await expect(locks.run('k', () => 'done')).resolves.toBe('done');
  await locks.close();
}

test('with the documented rights, "grace" works', async () => {
  const server = await startRedis({ conf: [`user locks on >pw ~{nestlock:* &nestlock:wake:* ${RIGHTS}`] });
  const url = `redis://locks:pw@${server.host}:${server.port}`;
  expect(await bootWith({ url, grace })).toEqual([]);
  await expectLocks({ url, grace });
  await server.stop();
});

test.each([
  ['INFO does not exist', ['rename-command INFO ""'], 'default', 'nestlock:', /INFO/],
  [
    'the user may not access its keys',
    [`user locks on >pw ~{app:* &nestlock:wake:* ${RIGHTS}`],
    'locks',
    'app:',
    /NOPERM.*"{nestlock:}:\*"/,
  ],
])('%s: the boot warns that "grace" has no effect, and locks work', async (_, conf, user, prefix, reason) => {
  const server = await startRedis({ conf });
  const url = `redis://${user === 'default' ? '' : `${user}:pw@`}${server.host}:${server.port}`;
  const warnings = await bootWith({ url, grace });
  expect(warnings).toEqual([expect.stringMatching(/^"grace" has no effect, so a failover can/)]);
  expect(warnings[0]).toMatch(reason);
  await expectLocks({ url, grace }, prefix);
  await server.stop();
});

test('with a Cluster, the boot warns that "grace" has no effect, and locks work', async () => {
  const servers = await startCluster();
  const cluster = servers.nodes.map(({ host, port }) => ({ host, port }));
  expect(await bootWith({ cluster, grace })).toEqual([expect.stringMatching(/^"grace" has no effect with a Cluster/)]);
  await expectLocks({ cluster, grace });
  await servers.stop();
});

test('a lock that lasts longer than "grace" causes one warning', async () => {
  const server = await startRedis();
  const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
  const locks = new LockService({ backend: redisBackend(withLongTimeout({ url: server.url, grace: '5s' })) });
  await locks.run('short', () => undefined, { ttl: '5s' });
  expect(emitWarning).not.toHaveBeenCalled();
  await locks.run('long', () => undefined);
  await locks.run('long', () => undefined);
  expect(emitWarning.mock.calls).toEqual([
    [expect.stringMatching(/"ttl" of 30000 ms.*Set "grace" to/), expect.anything()],
  ]);
  emitWarning.mockRestore();
  await locks.close();
  await server.stop();
});
