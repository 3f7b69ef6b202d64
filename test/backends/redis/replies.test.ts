import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { redisBackend } from '../../../lib/backends/redis';
import type { LockBackend } from '../../../lib/core/backend';
import { LockService } from '../../../lib/core/lock-service';
import { freePort } from '../../support/servers/ports';
import { createCertificate } from '../../support/servers/certificate';
import { TcpProxy } from '../../support/servers/proxy';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';

/** Options for requests that must not time out, however busy the machine is. */
const LONG_TIMEOUT_OPTIONS = { commandTimeout: '20s' } as const;

const toStop: { stop?(): Promise<unknown>; close?(): Promise<unknown> }[] = [];
afterEach(async () => {
  for (const each of toStop.splice(0).reverse()) await (each.stop?.() ?? each.close?.());
});

async function start(options: Parameters<typeof startRedis>[0] = {}): Promise<RedisServer> {
  const server = await startRedis(options);
  toStop.push(server);
  return server;
}

function serviceOn(backend: LockBackend, warnings: string[] = []): LockService {
  const locks = new LockService({ backend, ttl: '1m', waitTimeout: '20s', warn: (text) => warnings.push(text) });
  toStop.push(locks);
  return locks;
}

test.each(['ioredis', 'node-redis'])(
  'after a failover of a server whose scripts word READONLY differently, as in KeyDB, locks work again: %s',
  async (driver) => {
    const [first, second] = [await start(), await start()];
    let { port } = first;
    const target = {
      host: first.host,
      url: first.url,
      get port() {
        return port;
      },
    };
    const asOld = (reply: Buffer): Buffer =>
      Buffer.from(reply.toString('latin1').replace(/^-READONLY/gm, '-@user_script: 22: -READONLY'), 'latin1');
    const proxy = new TcpProxy(target, await freePort(), { rewriteReply: asOld });
    await proxy.restore();
    toStop.push(proxy);
    const { url } = proxy;
    const way = driver === 'ioredis' ? { url } : { client: createClient({ url }) };
    const locks = serviceOn(redisBackend({ ...way, ...LONG_TIMEOUT_OPTIONS }));
    await locks.run('k', () => undefined);
    await first.command('replicaof', second.host, second.port);
    ({ port } = second);
    await until('a lock from the new primary', () => locks.run('k', () => true));
  },
);

test('a server without INFO: locks work, and the boot warns of nothing', async () => {
  const { url } = await start({ conf: ['rename-command INFO ""', 'rename-command CONFIG ""'] });
  const ways = [
    redisBackend({ url, ...LONG_TIMEOUT_OPTIONS }),
    redisBackend({ client: new Redis(url, { lazyConnect: true }), ...LONG_TIMEOUT_OPTIONS }),
    redisBackend({ client: createClient({ url }), ...LONG_TIMEOUT_OPTIONS }),
  ];
  for (const backend of ways) {
    const warnings: string[] = [];
    const [one, other] = [
      serviceOn(backend, warnings),
      serviceOn(redisBackend({ url, ...LONG_TIMEOUT_OPTIONS }), warnings),
    ];
    await one.open();
    const lock = await one.acquire('k');
    const waiting = other.run('k', () => 'done');
    await lock.release();
    expect([await waiting, warnings]).toEqual(['done', []]);
  }
});

test('TLS: a boot that cannot work says what to set', async () => {
  const plain = await start();
  const [key, cert] = [join(plain.folder, 'key.pem'), join(plain.folder, 'cert.pem')];
  await createCertificate({ key, cert, commonName: 'cache.example' });
  const port = await freePort();
  await start({
    conf: [`tls-port ${port}`, `tls-cert-file ${cert}`, `tls-key-file ${key}`, 'tls-auth-clients no'],
  });
  const tls = { rejectUnauthorized: false };
  const url = `rediss://127.0.0.1:${port}`;
  const warningOf = async (target: Parameters<typeof redisBackend>[0]): Promise<string | undefined> => {
    const warnings: string[] = [];
    await serviceOn(redisBackend(target), warnings).open();
    return warnings[0];
  };
  expect(await warningOf({ url, options: { tls }, ...LONG_TIMEOUT_OPTIONS })).toBeUndefined();
  expect(await warningOf(url)).toMatch(/self-signed certificate.* "ca" in the options "tls"/);
  expect(await warningOf(url.replace('rediss', 'redis'))).toMatch(/connect with "rediss:\/\/"/);
  expect(await warningOf({ url: plain.url.replace('redis', 'rediss'), options: { tls } })).toMatch(
    /write "redis:\/\/" instead of "rediss:\/\/"/,
  );
  const options = { tls, connectTimeout: 100 }; // the driver's timeout fires before commandTimeout
  expect(await warningOf({ url: plain.url.replace('redis', 'rediss'), options })).toMatch(/write "redis:\/\/" instead/);
  // Close during the TLS handshake: an error event without a listener would crash the process.
  for (let i = 0; i < 60; i++) {
    const locks = serviceOn(redisBackend(url));
    void locks.open();
    await sleep(i % 5);
    await locks.close();
  }
});
