// After a refused SELECT, ioredis continues in database 0. ioredis 5 does not even wait for the reply.
import Redis5 from 'ioredis5';
import { LockService } from 'nestlock';
import { redisBackend, type RedisBackendOptions } from 'nestlock/redis';
import { createClient } from 'redis';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { until } from '../../../support/servers/until';
import { bootWith } from './rejected-configurations';

let server: RedisServer;
let url: string;

beforeAll(async () => {
  server = await startRedis({ conf: ['user worker on >secret ~* &* +@all'] });
  url = `redis://worker:secret@${server.host}:${server.port}/3`;
});
beforeEach(() => server.command('acl', 'setuser', 'worker', '-select'));
afterAll(() => server?.stop());

const keysInDatabase0 = (): Promise<unknown> => server.command('keys', '{nestlock:k}*');

describe.each<[string, () => RedisBackendOptions]>([
  ['ioredis 6', () => ({ url })],
  ['ioredis 5', () => ({ client: new Redis5(url, { lazyConnect: true }) })],
])('if the user may not run SELECT, with %s', (_, target) => {
  test('the boot fails and says what to do', async () => {
    await expect(bootWith(target())).rejects.toThrow('allow this user to run SELECT, or use database 0');
  });

  test.each([undefined, '30s'])('a call locks nothing in database 0, with grace %s', async (grace) => {
    const locks = new LockService({ backend: redisBackend({ ...target(), grace, commandTimeout: '3s' }) });
    try {
      await expect(locks.acquire('k')).rejects.toThrow(/NOPERM.*Allow this user to run SELECT/);
      expect(await keysInDatabase0()).toEqual([]);

      await server.command('acl', 'setuser', 'worker', '+select');
      await until('a lock in database 3', () => locks.run('k', () => true));
      expect(await keysInDatabase0()).toEqual([]);
    } finally {
      await locks.close();
    }
  });
});

test('node-redis locks nothing in database 0 either', async () => {
  const locks = new LockService({ backend: redisBackend(createClient({ url })) });
  await expect(locks.acquire('k')).rejects.toThrow('Redis');
  expect(await keysInDatabase0()).toEqual([]);
  await locks.close();
});
