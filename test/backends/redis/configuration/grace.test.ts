import { Cluster } from 'ioredis';
import { LockService } from 'nestlock';
import { redisBackend, type RedisBackendOptions } from 'nestlock/redis';
import { createCluster } from 'redis';
import { redisAt } from '../../../../lib/backends/redis/url-store';
import { startCluster } from '../../../support/servers/cluster';
import { freePort } from '../../../support/servers/ports';
import { TcpProxy } from '../../../support/servers/proxy';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { until } from '../../../support/servers/until';
import { follow } from '../support';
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

describe('if WAIT fails on a primary with a replica', () => {
  const NO_EFFECT = expect.stringMatching(/^"grace" has no effect.*WAIT/);
  let primary: RedisServer;
  let replica: RedisServer;
  let proxy: TcpProxy;
  let url: string;
  /** The error with which the proxy replaces the refusal of the ACL, if any. */
  let refusal: string | undefined;
  let refusals: number;

  function rewriteReply(reply: Buffer): Buffer {
    const text = reply.toString('latin1').replace(/-NOPERM .*'wait'.*/g, (original) => {
      refusals++;
      return refusal ? `-${refusal}` : original;
    });
    return Buffer.from(text, 'latin1');
  }

  beforeAll(async () => {
    primary = await startRedis({ conf: ['repl-diskless-sync-delay 0'] });
    replica = await startRedis();
    await follow(replica, primary);
    await until('the replica', () => primary.countReplicas());
    proxy = new TcpProxy(primary, await freePort(), { rewriteReply });
    await proxy.restore();
    url = `redis://locks:pw@${proxy.host}:${proxy.port}`;
  });
  beforeEach(async () => {
    refusal = undefined;
    refusals = 0;
    await primary.command('acl', 'setuser', 'locks', 'on', '>pw', '~*', '&*', '+@all', '-wait');
    await primary.command('config', 'set', 'min-replicas-to-write', 1);
  });
  afterAll(async () => {
    await proxy.close();
    await replica.stop();
    await primary.stop();
  });

  test.each([
    ['the ACL', undefined],
    ['a server without the command', "ERR unknown command 'wait'"],
    ['a provider that forbids it', "ERR command 'WAIT' is not allowed"],
    ['a provider that has disabled it', "ERR command 'wait' has been disabled"],
    ['a provider that does not name it', 'ERR command is not allowed'],
    ['a provider that lacks it', "ERR Command is not available: 'WAIT'"],
  ])('because of %s, the boot warns, and locks work', async (_, error) => {
    refusal = error;
    expect(await bootWith({ url, grace })).toEqual([NO_EFFECT]);
    await expectLocks({ url, grace });
  });

  test.each([
    'LOADING Redis is loading the dataset in memory',
    'upstream failure',
    'ERR command not available during failover',
  ])('with the error "%s", "grace" stays in effect', async (error) => {
    refusal = error;
    const booted = bootWith({ url, grace });
    await until('repeated attempts', () => refusals > 10);
    await primary.command('acl', 'setuser', 'locks', '+wait');
    expect(await booted).toEqual([]);
  });

  test('without min-replicas-to-write, the boot warns only about the missing check, and locks work', async () => {
    await primary.command('config', 'set', 'min-replicas-to-write', 0);
    expect(await bootWith({ url, grace })).toEqual([expect.stringMatching(/"grace" cannot check .*WAIT/)]);
    await expectLocks({ url, grace });
  });
});

test('"grace" is refused on a Cluster', async () => {
  const servers = await startCluster();
  const cluster = servers.nodes.map(({ host, port }) => ({ host, port }));
  const { url } = servers.nodes[0]!;
  const refusal = '"grace" cannot protect the locks of a Cluster';

  const ioredis = new Cluster(cluster, { lazyConnect: true });
  const nodeRedis = createCluster({ rootNodes: [{ url }] });
  for (const target of [{ cluster }, { client: ioredis }, { client: nodeRedis }]) {
    expect(() => redisBackend({ ...target, grace })).toThrow(refusal);
  }

  const cli = new LockService({ backend: redisAt(`${url}?grace=30s`) });
  const failure = async (): Promise<boolean> => String(await cli.open().catch(String)).includes(refusal);
  await until('the refusal of the CLI', failure);
  await cli.close();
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
    [expect.stringMatching(/"ttl" of 30000 ms.*raise "grace" to/), expect.anything()],
  ]);
  emitWarning.mockRestore();
  await locks.close();
  await server.stop();
});
