// What stays in Redis after a call has ended.
import { RIGHTS } from './configuration/acl-commands';
import { serviceOn, useRedis } from './support';

const redis = useRedis({ conf: [`user locks on >pw ~{nestlock:* &nestlock:wake:* ${RIGHTS}`] });

beforeEach(() => redis.server.command('flushall'));

async function allKeys(): Promise<string[]> {
  return (await redis.server.command('keys', '*')) as string[];
}

/** Deletes the keys that `clear()` of Nest's cache deletes if the cache has no namespace. */
async function clearCache(): Promise<void> {
  for (const key of await allKeys()) {
    const isString = (await redis.server.command('type', key)) === 'string';
    if (isString && !key.includes('::')) await redis.server.command('del', key);
  }
}

test('a record of "once" survives the clearing of a cache, and can still be forgotten', async () => {
  const locks = await serviceOn(redis.server.url.replace('//', '//locks:pw@'));
  const deliver = async (): Promise<boolean> => (await locks.once('k', () => undefined, { remember: '7d' })).ran;
  expect(await deliver()).toBe(true);

  await clearCache();
  expect(await deliver()).toBe(false);
  expect(await locks.forget('k')).toBe(true);
  expect(await deliver()).toBe(true);

  expect(await locks.forget('k')).toBe(true);
  expect(await deliver()).toBe(true);
  await locks.forget('k');
});

test.each(['{nestlock:k}:done', '{nestlock:k}::done'])('the stored record %s counts on its own', async (name) => {
  const locks = await serviceOn(redis.server.url);
  await redis.server.command('set', name, Date.now() * 1_000, 'EX', 3_600);
  expect(await locks.once('k', () => undefined, { remember: '7d' })).toEqual({ ran: false });
});

test('a new record has one key, and replaces a stored record under the other name', async () => {
  const locks = await serviceOn(redis.server.url);
  const deliver = async (): Promise<boolean> => (await locks.once('k', () => undefined, { remember: '1h' })).ran;
  const twoHoursAgo = (Date.now() - 7_200_000) * 1_000;
  await redis.server.command('set', '{nestlock:k}:done', twoHoursAgo, 'EX', 3_600);

  expect(await deliver()).toBe(true);
  expect(await deliver()).toBe(false);
  expect(await redis.server.command('keys', '*done')).toEqual(['{nestlock:k}::done']);
});

test('released locks leave nothing that outlasts an hour', async () => {
  const locks = await serviceOn(redis.server.url);
  await locks.run('exclusive', () => undefined);
  await locks.run('shared', () => undefined, { mode: 'shared' });
  const resumed = await locks.resume(await locks.detach(await locks.acquire('ticket')));
  await resumed.release();

  const keys = await allKeys();
  expect(keys).toHaveLength(3);
  for (const key of keys) {
    const seconds = Number(await redis.server.command('ttl', key));
    expect(seconds).toBeGreaterThan(0);
    expect(seconds).toBeLessThanOrEqual(3_600);
  }
});

test('a lock that outlasts its fence key can be detached and resumed, with a greater token', async () => {
  const locks = await serviceOn(redis.server.url);
  const anHourLater = (): Promise<unknown> => redis.server.command('del', '{nestlock:k}:fence');
  const lock = await locks.acquire('k');
  await anHourLater();
  const ticket = await locks.detach(lock);
  await anHourLater();

  const resumed = await locks.resume(ticket);
  expect(resumed.fencingToken).toBeGreaterThan(lock.fencingToken);
  await resumed.release();
});
