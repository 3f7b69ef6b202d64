import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { redisBackend } from '../../lib/backends/redis';
import { zookeeperBackend } from '../../lib/backends/zookeeper';
import { readArguments } from '../../lib/cli/arguments';
import { storeOf } from '../../lib/cli/store';
import type { LockBackend } from '../../lib/core/backend';
import { LockUnavailableError } from '../../lib/core/errors';
import { LockService } from '../../lib/core/lock-service';
import { startCluster } from '../support/servers/cluster';
import { freePort, HOST } from '../support/servers/ports';
import { createCertificate } from '../support/servers/certificate';
import { startProxy } from '../support/servers/proxy';
import { startRedis } from '../support/servers/redis';
import { startSentinel } from '../support/servers/sentinel';
import { until } from '../support/servers/until';
import { startZooKeeper } from '../support/servers/zookeeper';
import { Command, type CliResult } from './command';

test.each([
  ['redis://cache:6379', 'redis'],
  ['/run/redis.sock', 'redis'],
  ['/run/redis.sock?keyPrefix=shop:', 'redis'],
  ['unix:///run/redis', 'redis'],
  ['postgres://db/app', 'postgres'],
  ['mysql://db/app', 'mysql'],
  ['mongodb://db1:27017,db2:27017/app?replicaSet=set', 'mongodb'],
  ['mongodb+srv://cluster.db.example/app', 'mongodb'],
  ['zk1:2181,zk2:2181/app', 'zookeeper'],
  ['zk1:2181/app?root=/shop', 'zookeeper'],
  ['zk://zk1', 'zookeeper'],
  ['sqlite:locks.db', 'sqlite'],
  ['sqlite:///var/lib/shop/locks', 'sqlite'],
  ['file:///var/lib/shop/locks', 'sqlite'],
  ['/var/lib/shop/locks', 'sqlite'],
  ['./locks', 'sqlite'],
  ['locks.db', 'sqlite'],
])('the store of %s is %s', (url, name) => {
  const order = readArguments(['run', 'k', '--url', url, '--', 'true'], {});
  expect(order).toMatchObject({ backend: { name } });
});

const serviceOf = (backend: LockBackend): LockService => new LockService({ backend, waitTimeout: '30s', ttl: '5s' });
const commandAt = (url: string): LockService => serviceOf(storeOf(url, { table: undefined, createTable: true }));

/** Expects that the application and the CLI with this URL share the same locks. */
async function expectSameLocks(application: LockBackend, url: string, key = 'k'): Promise<void> {
  const [there, here] = [serviceOf(application), commandAt(url)];
  try {
    const lock = await there.acquire(key, { label: 'the application' });
    const { holders } = await until('an answer', () => here.inspect(key));
    expect(holders).toMatchObject([{ label: 'the application' }]);
    expect(await here.tryAcquire(key)).toBeNull();
    await lock.release();
    const own = await here.acquire(key);
    expect(await there.tryAcquire(key)).toBeNull();
    await own.release();
  } finally {
    await Promise.all([here.close(), there.close()]);
  }
}

describe('the command has the same locks as an application', () => {
  test('with a keyPrefix, over TCP and a socket, and with grace', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nestlock-cli-'));
    const socket = join(folder, 'redis.sock');
    const redis = await startRedis({ password: 's3cret', conf: [`unixsocket ${socket}`] });
    const client = new Redis(redis.url, { keyPrefix: 'shop:', lazyConnect: true });
    try {
      await expectSameLocks(redisBackend(client), `${redis.url}?keyPrefix=shop:`);
      await expectSameLocks(redisBackend(client), `${socket}?keyPrefix=shop:&password=s3cret`);
      await expectSameLocks(redisBackend({ client, grace: '5s' }), `${redis.url}?keyPrefix=shop:&grace=5s`);
    } finally {
      await redis.stop();
      rmSync(folder, { recursive: true });
    }
  });

  test('with Sentinel, also after a failover', async () => {
    const group = await startSentinel();
    const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }));
    const hosts = sentinels.map(({ host, port }) => `${host}:${port}`).join();
    const [application, url] = [{ sentinels, name: group.name }, `redis://${hosts}?sentinel=${group.name}`];
    try {
      await expectSameLocks(redisBackend(application), url);
      await group.failover();
      await expectSameLocks(redisBackend(application), url);
      await expectSameLocks(redisBackend(url), `${url}&grace=5s`);
    } finally {
      await group.stop();
    }
  });

  test('with a root in ZooKeeper', async () => {
    const server = await startZooKeeper();
    const { connectString: connect } = server;
    try {
      const application = zookeeperBackend({ connect, root: '/shop', commandTimeout: '30s' });
      await expectSameLocks(application, `${connect}?root=/shop&commandTimeout=30s`);
    } finally {
      await server.stop();
    }
  });

  test('in a Cluster, from the URL of one node', async () => {
    const { nodes, stop } = await startCluster();
    const { host, port } = nodes[1]!;
    const keys = ['a', 'b', 'c', 'd'];
    const options = { redisOptions: { password: 's3cret' }, keyPrefix: 'shop:' };
    const application = serviceOf(redisBackend({ cluster: nodes.map(({ host, port }) => ({ host, port })), options }));
    const away = await startProxy({ host, port });
    const here = commandAt(`redis://:s3cret@${away.host}:${away.port}?keyPrefix=shop:`);
    try {
      for (const node of nodes) await node.command('config', 'set', 'requirepass', 's3cret');
      const held = await Promise.all(keys.map((key) => application.acquire(key)));
      away.cut();
      await expect(here.tryAcquire('a')).rejects.toThrow(LockUnavailableError);
      await away.restore(); // only now can the CLI detect that the server is a Redis Cluster
      const listed: string[] = [];
      for await (const { key } of here.list()) listed.push(key);
      expect(listed.sort()).toEqual(keys);
      expect(await Promise.all(keys.map((key) => here.tryAcquire(key)))).toEqual([null, null, null, null]);
      await Promise.all(held.map((lock) => lock.release()));
      for (const key of keys) expect(await here.run(key, () => application.tryAcquire(key))).toBeNull();
    } finally {
      await Promise.all([here.close(), application.close()]);
      await away.close();
      await stop();
    }
  });

  test('in a Cluster, from the URL of any node, with a hash tag in the key or the keyPrefix', async () => {
    const { nodes, stop } = await startCluster();
    const cluster = nodes.map(({ host, port }) => ({ host, port }));
    try {
      for (const { url } of nodes) {
        await expectSameLocks(redisBackend({ cluster }), url, 'job:{a}');
        await expectSameLocks(redisBackend({ cluster, options: { keyPrefix: '{shop}:' } }), `${url}?keyPrefix={shop}:`);
      }
    } finally {
      await stop();
    }
  });
});

describe('a store that does not answer', () => {
  /** Closes each connection immediately. */
  const server = createServer((socket) => socket.destroy());
  let address: string;
  beforeAll(async () => {
    const port = await freePort();
    await new Promise<void>((resolve) => server.listen(port, HOST, resolve));
    address = `${HOST}:${port}`;
  });
  afterAll(() => server.close());

  test.each([
    ['redis://me:s3cret@', ''],
    ['postgres://me:s3cret@', ''],
    ['mysql://me:s3cret@', ''],
    ['', 'another store needs its scheme, as in "redis://'],
  ])('is reported in time, with its address: %s', async (before, advice) => {
    // Repeats the call until it fails within 3.5 s. A busy machine exceeds that time only occasionally, whereas a CLI that waited for two
    // consecutive timeouts (4 s) would always exceed it.
    const { answer } = await until('an error within 3.5 s', async () => {
      const locks = commandAt(`${before}${address}`);
      const since = performance.now();
      const answer = await locks.tryAcquire('k').catch((reason: unknown) => reason);
      const isInTime = performance.now() - since < 3_500;
      await locks.close();
      const isLateError = answer instanceof LockUnavailableError && !isInTime;
      return !isLateError && { answer };
    });
    expect(answer).toBeInstanceOf(LockUnavailableError);
    const { message } = answer as LockUnavailableError;
    expect(message).toContain(address);
    expect(message).toContain(advice);
    expect(message).not.toMatch(/s3cret|"commandTimeout"(?! \(in the CLI)/);
  });
});

test('a misspelt keyPrefix would mean other locks', () => {
  expect(() => storeOf('redis://cache?key_prefix=shop:', { table: undefined, createTable: true })).toThrow(
    'Expected "keyPrefix" in the URL, got "key_prefix".',
  );
});

test('a lock in a file outlives nestlock, since its command does, but a place in the queue does not', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-cli-'));
  const url = `sqlite:${join(folder, 'locks.db')}`;
  const work = 'console.log("READY"); setTimeout(() => 0, 1_000)';
  const begin = (): Command =>
    new Command(['run', 'k', '--url', url, '--ttl', '10s', '--', process.execPath, '-e', work], {});
  const operator = commandAt(url);
  const waiters = async (): Promise<number> => (await operator.inspect('k')).waiters;
  try {
    const lock = await operator.acquire('k');
    const waiting = begin();
    await until('a waiter', async () => (await waiters()) === 1);
    waiting.signal('SIGKILL');
    await waiting.ended;
    expect(await waiters()).toBe(0);
    await lock.release();

    const holding = begin();
    await holding.waitForOutput('READY');
    holding.signal('SIGKILL');
    await holding.ended;
    expect(await operator.tryAcquire('k')).toBeNull();
    await (await operator.acquire('k')).release(); // succeeds once the killed holder's lock has expired
  } finally {
    await operator.close();
    rmSync(folder, { recursive: true });
  }
});

describe('with TLS, the command needs only the URL, and the certificate of the authority', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-cli-'));
  const [key, cert] = [join(folder, 'key.pem'), join(folder, 'cert.pem')];
  afterAll(() => rmSync(folder, { recursive: true }));

  /** Creates a certificate, and returns the TLS configuration lines for Redis. @param name - `IP:…` or `DNS:…` */
  const certifiedAs = async (name: string): Promise<readonly string[]> => {
    await createCertificate({ key, cert, commonName: 'cache', names: [name] });
    return [`tls-cert-file ${cert}`, `tls-key-file ${key}`, `tls-ca-cert-file ${cert}`, 'tls-auth-clients no'];
  };

  const run = (key: string, url: string): Promise<CliResult> =>
    new Command(['run', key, '--url', url, '--', process.execPath, '-e', '0'], { NODE_EXTRA_CA_CERTS: cert }).ended;

  test('of a node of a Cluster', async () => {
    const names = ['cluster-announce-hostname localhost', 'cluster-preferred-endpoint-type hostname'];
    const cluster = await startCluster({ conf: [...(await certifiedAs('DNS:localhost')), ...names] });
    try {
      const ports = await Promise.all(cluster.nodes.map(freePort));
      for (const [i, node] of cluster.nodes.entries())
        for (const name of ['tls-port', 'cluster-announce-port']) await node.command('config', 'set', name, ports[i]!);
      await until('a node that names the ports with TLS', async () => {
        const known = String(await cluster.nodes[0]!.command('cluster', 'nodes'));
        return ports.every((port) => known.includes(`:${port}@`));
      });
      const runs = ['a', 'b', 'c', 'd'].map((key) => run(key, `rediss://localhost:${ports[0]}`));
      for (const { code } of await Promise.all(runs)) expect(code).toBe(0);
    } finally {
      await cluster.stop();
    }
  });

  test('of a sentinel', async () => {
    const conf = await certifiedAs(`IP:${HOST}`);
    const [port, sentinelPort] = [await freePort(), await freePort()];
    const redis = await startRedis({ conf: [...conf, `tls-port ${port}`] });
    const watch = ['tls-replication yes', `tls-port ${sentinelPort}`, `sentinel monitor main ${HOST} ${port} 1`];
    const sentinel = await startRedis({ sentinel: true, conf: [...conf, ...watch] });
    try {
      expect(await run('k', `rediss://${HOST}:${sentinelPort}?sentinel=main`)).toMatchObject({ code: 0 });
    } finally {
      await sentinel.stop();
      await redis.stop();
    }
  });
});
