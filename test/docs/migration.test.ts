import { DistributedLock, type Lock, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { FakeClock, TestLockBackend, attachLocks } from 'nestlock/testing';
import { Redis } from 'ioredis';
import { Pool } from 'pg';
import { Mutex } from 'redis-semaphore';
import { evaluate } from '../advice/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { OldLock, oldLock } from './context/old-module';
import { blockWith, codeWith } from './pages';
import { expectAllToHaveRun, run } from './run';

const GUIDE = 'docs/guide/migrating-from-other-libraries.md';

let redis: RedisServer;
let postgres: PostgresServer;
let client: Redis;
let pool: Pool;
const services: LockService[] = [];

beforeAll(async () => {
  [redis, postgres] = await Promise.all([startRedis(), startPostgres()]);
});
beforeEach(() => {
  client = new Redis(redis.url);
  pool = new Pool({ connectionString: postgres.url });
  pool.on('error', () => undefined); // a connection can still be closing when the server stops
});
afterEach(async () => {
  for (const service of services.splice(0)) await service.close();
  client.disconnect();
  await pool.end();
  await redis.command('flushall');
});
afterAll(() => Promise.all([redis, postgres].map((server) => server?.stop())));

/** A critical section for the old and the new library. Counts the callers inside, and blocks each one until `finishOne` is called. */
class CriticalSection {
  inside = 0;
  most = 0;
  readonly #waiting: (() => void)[] = [];

  readonly work = async (): Promise<string> => {
    this.most = Math.max(this.most, ++this.inside);
    await new Promise<void>((resolve) => this.#waiting.push(resolve));
    this.inside--;
    return 'done';
  };

  readonly finishOne = (): void => this.#waiting.shift()!();
}

type Use = () => Promise<unknown>;

/** Calls `second` while `first` holds the lock. Returns the highest number of callers that were in the critical section at once. */
async function mostInside(section: CriticalSection, first: Use, second: Use): Promise<number> {
  section.most = 0;
  const one = first();
  await until('the first', () => section.inside === 1);
  const other = second();
  // Gives the second caller time to enter the critical section, in case the lock fails to block it.
  await new Promise((resolve) => setTimeout(resolve, 300));
  section.finishOne();
  await one;
  await until('the second', () => section.inside === 1, 20_000);
  section.finishOne();
  await other;
  return section.most;
}

function newService(): LockService {
  const service = new LockService({
    backend: redisBackend({ url: redis.url, commandTimeout: '10s' }),
    ttl: '9s',
    waitTimeout: '20s',
  });
  services.push(service);
  return service;
}

/** Loaded without types, because the `exports` field of redlock hides them from the compiler. */
const { default: Redlock } = jest.requireActual('redlock');
const withRedlock = (key: string, work: Use) => new Redlock([client], { retryCount: -1 }).using([key], 60_000, work);

const OLD_LOCKS: Record<string, (id: string, work: Use) => Promise<unknown>> = {
  redlock: (id, work) => withRedlock(`order:${id}`, work),
  async 'redis-semaphore'(id, work) {
    const mutex = new Mutex(client, `order:${id}`, { lockTimeout: 60_000, acquireTimeout: 60_000 });
    await mutex.acquire();
    return work().finally(() => mutex.release());
  },
  async 'advisory locks'(id, work) {
    const connection = await pool.connect();
    await connection.query('SELECT pg_advisory_lock(hashtext($1))', [`order:${id}`]);
    return work().finally(() => connection.release(true));
  },
};

describe.each(Object.entries(OLD_LOCKS))('%s', (_, withOldLock) => {
  let section: CriticalSection;
  beforeEach(() => {
    section = new CriticalSection();
  });
  const before = () => withOldLock('7', section.work);
  const after = () => newService().run('order:7', section.work);

  it('the old lock does not exclude nestlock', async () => {
    const uses = [before(), after()];
    await until('both', () => section.inside === 2);
    section.finishOne();
    section.finishOne();
    expect(await Promise.all(uses)).toEqual(['done', 'done']);
  });

  it('the release with both locks excludes the releases before and after it', async () => {
    const { ship } = await run(blockWith(GUIDE, 'withOldLock'), {
      context: { locks: newService(), withOldLock, send: section.work },
    });
    const inBoth = () => ship('7');
    for (const other of [before, after]) {
      expect(await mostInside(section, other, inBoth)).toBe(1);
      expect(await mostInside(section, inBoth, other)).toBe(1);
    }
  });
});

it("redlock shares a lock through nestlock's full Redis key, in both directions", async () => {
  const section = new CriticalSection();
  const withFullKey = () => withRedlock('{nestlock:order:7}', section.work);
  const withNestlock = () => newService().run('order:7', section.work);
  expect(await mostInside(section, withFullKey, withNestlock)).toBe(1);
  expect(await mostInside(section, withNestlock, withFullKey)).toBe(1);
});

it("without notifications, a waiter notices redlock's release before the key would expire", async () => {
  const backend = redisBackend({ url: redis.url, commandTimeout: '1m', notifications: false });
  const locks = new LockService({ backend, ttl: '1h', waitTimeout: '5m' });
  services.push(locks);
  const old = await new Redlock([client]).acquire(['{nestlock:order:7}'], 3_600_000);
  const waiting = locks.run('order:7', () => 'done');
  await until('a waiter', async () => (await locks.inspect('order:7')).waiters === 1);

  await old.release();

  expect(await waiting).toBe('done');
});

it('a cooldown ends after minHold, whereas an unreleased lock is renewed', async () => {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const [locks, elsewhere] = [new LockService({ backend }), new LockService({ backend })];
  const code = codeWith(GUIDE, 'locks.tryRun(key, fn');
  const remind = async (service: LockService) => {
    const names = { locks: service, key: 'reminder:7', fn: async () => 'sent' };
    const { ran } = await evaluate<Promise<{ ran: boolean }>>(code, names);
    return ran;
  };
  const unreleased = await locks.tryAcquire('unreleased', { ttl: '1m' });
  expect(await remind(locks)).toBe(true);
  await clock.advance(59_000);
  expect([await remind(locks), await remind(elsewhere)]).toEqual([false, false]);
  await clock.advance(2_000);
  expect(await remind(elsewhere)).toBe(true);
  expect(await elsewhere.tryAcquire('unreleased')).toBeNull();
  await unreleased!.release();
});

it('another module for Nest: both decorators work on one method, nestlock outside', async () => {
  class ShippingService {
    @DistributedLock('order:{id}')
    @OldLock('order')
    async ship(id: string, carrier: string) {
      return `${id} with ${carrier}`;
    }
  }

  const locks = newService();
  const seen: [string, Lock | undefined][] = [];
  const original = oldLock.run;
  oldLock.run = (key, work) => {
    seen.push([key, locks.current('order:7')]);
    return work();
  };
  try {
    const shipping = attachLocks(new ShippingService(), locks);
    expect(await shipping.ship('7', 'post')).toBe('7 with post');
    expect(seen).toEqual([['order:7', expect.objectContaining({ keys: ['order:7'] })]]);
  } finally {
    oldLock.run = original;
  }
});

expectAllToHaveRun('migrating-from-other-libraries');
