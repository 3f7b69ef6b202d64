import { createClient } from 'redis';
import { LockTimeoutError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { clientOf, serviceOn, useRedis } from './support';

afterEach(() => void jest.useRealTimers()); // must run before the hooks of useRedis()
const redis = useRedis();
const YEAR = 365 * 86_400_000;

it('with fake timers, locks outlast every jump of the time, and waitTimeout follows the fake time', async () => {
  const { server } = redis;
  const [one, other] = [await serviceOn(server.url, { ttl: 60_000 }), await serviceOn(server.url, { ttl: 60_000 })];
  const client = clientOf(server.url);
  await client.ping();
  jest.useFakeTimers();
  const lock = await one.acquire('k');
  const waiting = other.acquire('k', { waitTimeout: '1h' });
  await until('a waiter', () => client.exists('{nestlock:k}:queue'));
  jest.setSystemTime(Date.now() + YEAR);
  jest.advanceTimersByTime(YEAR);
  await expect(waiting).rejects.toThrow(LockTimeoutError);
  expect(lock.held).toBe(true);
  await lock.release();
  await Promise.all([one, other].map((locks) => locks.run('k', () => undefined)));
  await one.close();
});

it.each(['ioredis', 'node-redis'])('with fake timers, %s cannot connect, and says what to do', async (driver) => {
  const { url } = redis.server;
  const way = driver === 'ioredis' ? { url } : { client: createClient({ url }) };
  jest.useFakeTimers();
  const locks = await serviceOn({ ...way, commandTimeout: '200ms' }, { warn: jest.fn() });
  await expect(locks.run('k', () => undefined)).rejects.toThrow('doNotFake: ["nextTick", "setImmediate"]');
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  const others = await serviceOn(way);
  await others.run('k', () => undefined);
});
