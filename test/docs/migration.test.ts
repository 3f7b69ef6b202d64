import type { Type } from '@nestjs/common';
import { type Lock, LockModule, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { attachLocks } from 'nestlock/testing';
import { Redis } from 'ioredis';
import { Pool } from 'pg';
import { boot } from '../nest/support';
import { startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { oldLock } from './context/old-module';
import { type Block, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

let redis: RedisServer;
let client: Redis;
const services: LockService[] = [];

beforeAll(async () => {
  redis = await startRedis();
});
beforeEach(() => {
  client = new Redis(redis.url);
});
afterEach(async () => {
  for (const service of services.splice(0)) await service.close();
  client.disconnect();
  await redis.command('flushall');
});
afterAll(() => redis?.stop());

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

function blockWith(path: string, text: string, occurrence = 0): Block {
  const block = readPage(path).blocks.filter((each) => each.lang === 'ts' && each.text.includes(text))[occurrence];
  if (!block) throw new Error(`Expected ${path} to have a block with ${text}`);
  return block;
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

describe('redlock', () => {
  const PAGE = 'docs/guide/migrating-from-redlock.md';
  /** Makes redlock retry without a limit. */
  const UNLIMITED_RETRIES = { 'retryCount: 50, retryDelay: 200': 'retryCount: -1' };
  let section: CriticalSection;
  let before: Use;
  let after: Use;
  let inBoth: Use;
  let elsewhere: Use;

  beforeEach(async () => {
    section = new CriticalSection();
    const locks = newService();
    const context = { client, locks, pack: async () => undefined, send: section.work };
    const old = await run(blockWith(PAGE, 'redlock.using([`order:${id}`]'), {
      context,
      replace: { 'retryCount: 10': 'retryCount: -1' },
    });
    const fresh = await run(blockWith(PAGE, 'lock.assertHeld();'), { context });
    const both = await run(blockWith(PAGE, 'shipInBoth'), { context, replace: UNLIMITED_RETRIES });
    const shared = await run(blockWith(PAGE, 'sendElsewhere'), { context, replace: UNLIMITED_RETRIES });
    before = () => old.ship('7');
    after = () => fresh.ship('7');
    inBoth = () => both.shipInBoth('7');
    elsewhere = () => shared.sendElsewhere('7');
  });

  it('and nestlock do not exclude each other, since their keys differ', async () => {
    const uses = [before(), after()];
    await until('both', () => section.inside === 2);
    expect((await client.keys('*')).sort()).toEqual(['order:7', '{nestlock:order:7}', '{nestlock:order:7}:fence']);
    section.finishOne();
    section.finishOne();
    expect(await Promise.all(uses)).toEqual(['done', 'done']);
  });

  it('excludes other callers by itself, as does nestlock', async () => {
    expect(await mostInside(section, before, before)).toBe(1);
    expect(await mostInside(section, after, after)).toBe(1);
  });

  it('the release with both locks excludes the releases before and after it', async () => {
    expect(await mostInside(section, before, inBoth)).toBe(1);
    expect(await mostInside(section, inBoth, before)).toBe(1);
    expect(await mostInside(section, inBoth, inBoth)).toBe(1);
    expect(await mostInside(section, inBoth, after)).toBe(1);
    expect(await mostInside(section, after, inBoth)).toBe(1);
  });

  it('a lock that is shared by its full name excludes in both directions', async () => {
    expect(await mostInside(section, elsewhere, after)).toBe(1);
    expect(await mostInside(section, after, elsewhere)).toBe(1);
  });

  it('a caller that polls can be overtaken by the queue of nestlock', async () => {
    const first = after();
    await until('the first', () => section.inside === 1);
    const other = newService().run('order:7', section.work);
    await until('its claim', async () => (await client.zcard('{nestlock:order:7}:queue')) === 1);
    const polling = elsewhere();
    section.finishOne();
    await first;
    await until('the next of the queue', () => section.inside === 1);
    section.finishOne();
    expect(await other).toBe('done');
    await until('the one who polls', () => section.inside === 1);
    section.finishOne();
    await polling;
    expect(section.most).toBe(1);
  });

  it('hides the result of a body whose lock has expired, which nestlock does not', async () => {
    const context = { client, pack: async () => undefined, send: section.work };
    // Keeps the example's retry limit, so that redlock eventually gives up releasing the expired lock and throws.
    const { ship } = await run(blockWith(PAGE, 'redlock.using([`order:${id}`]'), { context });
    const uses = [ship('7'), after()];
    await until('both', () => section.inside === 2);
    await client.del('order:7', '{nestlock:order:7}');
    section.finishOne();
    section.finishOne();
    expect(await Promise.allSettled(uses)).toMatchObject([
      { value: 'busy' }, // the example treats redlock's ExecutionError as a busy lock
      { reason: { name: 'LockLostError', result: 'done' } },
    ]);
  });
});

describe('redis-semaphore', () => {
  const PAGE = 'docs/guide/migrating-from-redis-semaphore.md';
  let section: CriticalSection;
  let old: Record<string, Use>;
  let fresh: Record<string, Use>;
  let both: Record<string, Use>;

  beforeEach(async () => {
    section = new CriticalSection();
    const idle = async (): Promise<void> => undefined;
    const load = async (block: Block, work: object) => run(block, { context: { client, locks, ...work } });
    const locks = newService();
    const uses = async (block: Block, names: readonly [string, string]): Promise<Record<string, Use>> => {
      const shipping = await load(block, { pack: idle, send: section.work });
      const printing = await load(block, { pack: section.work });
      return { ship: () => shipping[names[0]]('7'), print: () => printing[names[1]]('7') };
    };
    old = await uses(blockWith(PAGE, 'mutex.isAcquired'), ['ship', 'printOne']);
    fresh = await uses(blockWith(PAGE, 'lock.assertHeld();'), ['ship', 'printOne']);
    both = await uses(blockWith(PAGE, 'shipInBoth'), ['shipInBoth', 'printInBoth']);
  });

  it('and nestlock do not exclude each other, since their keys differ', async () => {
    const uses = [old['ship']!(), fresh['ship']!(), old['print']!(), fresh['print']!()];
    await until('all', () => section.inside === 4);
    const keys = (await client.keys('*')).filter((key) => !/:(fence|permits)$/.test(key));
    expect(keys.sort()).toEqual([
      'mutex:order:7',
      'semaphore:printer',
      '{nestlock:order:7}',
      '{nestlock:printer}:shared',
    ]);
    for (const _ of uses) section.finishOne();
    await Promise.all(uses);
  });

  it('Mutex: the release with both locks excludes the releases before and after it', async () => {
    const [before, inBoth, after] = [old['ship']!, both['ship']!, fresh['ship']!];
    for (const [first, second] of [
      [before, inBoth],
      [inBoth, before],
      [inBoth, inBoth],
      [inBoth, after],
      [after, inBoth],
    ])
      expect(await mostInside(section, first!, second!)).toBe(1);
  });

  it('Semaphore: the release with both locks shares three permits with the releases before and after it', async () => {
    for (const other of [old['print']!, fresh['print']!]) {
      section.most = 0;
      const inBoth = both['print']!;
      const uses = [inBoth(), other(), inBoth(), other(), inBoth(), other()];
      for (let done = 0; done < uses.length; done++) {
        await until('somebody', () => section.inside === Math.min(3, uses.length - done), 20_000);
        await new Promise((resolve) => setTimeout(resolve, 50));
        section.finishOne();
      }
      await Promise.all(uses);
      expect(section.most).toBe(3);
    }
  });

  it('tryAcquire waits unless it is limited to one attempt', async () => {
    const { Mutex } = await import('redis-semaphore');
    const holder = new Mutex(client, 'k');
    await holder.acquire();
    const trying = new Mutex(client, 'k', { refreshInterval: 0 });
    const tried = trying.tryAcquire();
    expect(await new Mutex(client, 'k', { acquireAttemptsLimit: 1 }).tryAcquire()).toBe(false);
    await holder.release();
    expect(await tried).toBe(true);
    await trying.release();
  });
});

it('a function makes the key of each comment, as with other modules for Nest', async () => {
  const { CommentService } = await run(blockWith('docs/guide/migrating-from-nest-modules.md', 'CommentService'));
  const locks = newService();
  const keys = jest.spyOn(locks, 'run');
  await attachLocks(new CommentService(), locks).update(1, [{ id: 2 }, { id: 3 }]);
  expect(keys.mock.calls[0]![0]).toEqual(['projects/1/comments/2', 'projects/1/comments/3']);
});

it('another module for Nest: both decorators work on one method, nestlock outside', async () => {
  const block = blockWith('docs/guide/migrating-from-nest-modules.md', '@OldLock');
  const { AccountService } = await run(block);
  const locks = newService();
  const seen: [string, Lock | undefined][] = [];
  const original = oldLock.run;
  oldLock.run = (key, work) => {
    seen.push([key, locks.current('account:7')]);
    return work();
  };
  try {
    const accounts = attachLocks(new AccountService(), locks);
    expect(await accounts.withdraw('7', 5)).toBe('5 from 7');
    expect(seen).toEqual([['account:7', expect.objectContaining({ keys: ['account:7'] })]]);
  } finally {
    oldLock.run = original;
  }
});

test('advisory locks: the release with both excludes the releases before and after it', async () => {
  const server = await startPostgres();
  const pool = new Pool({ connectionString: server.url });
  // Ignores the errors of pool connections that are still open when the test server stops.
  pool.on('error', () => undefined);
  try {
    const section = new CriticalSection();
    const block = blockWith('docs/guide/migrating-from-advisory-locks.md', 'pg_advisory_lock(hashtext');
    const load = async (replace: Record<string, string>): Promise<Use> => {
      const { InvoiceService } = (await run(block, { replace })) as {
        InvoiceService: Type<{ send(id: string): Promise<void> }>;
      };
      Object.assign(InvoiceService.prototype as object, { deliver: section.work });
      const backend = redisBackend({ url: redis.url, commandTimeout: '10s' });
      const app = await boot({
        imports: [LockModule.forRoot({ backend, waitTimeout: '20s' })],
        providers: [InvoiceService, { provide: Pool, useValue: pool }],
      });
      return () => app.get(InvoiceService).send('7');
    };
    const before = await load({ "@DistributedLock('invoice:{id}')": '' });
    const [inBoth, other] = [await load({}), await load({})];
    const after = await load({ "SELECT pg_advisory_lock(hashtext($1))', [`invoice:${id}`]": "SELECT 1'" });
    for (const use of [before, other, after]) {
      expect(await mostInside(section, use, inBoth)).toBe(1);
      expect(await mostInside(section, inBoth, use)).toBe(1);
    }
    const uses = [before(), after()];
    await until('both, as the guide warns', () => section.inside === 2);
    section.finishOne();
    section.finishOne();
    await Promise.all(uses);
  } finally {
    await pool.end();
    await server.stop();
  }
});

expectAllToHaveRun(
  ...[
    'migrating-from-advisory-locks',
    'migrating-from-nest-modules',
    'migrating-from-redis-semaphore',
    'migrating-from-redlock',
  ],
);
