import { once } from 'node:events';
import { type ServerResponse, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { LockLostError, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { TestLockBackend } from 'nestlock/testing';
import { Pool } from 'pg';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { readPage } from './pages';
import { runFile } from './run';

const page = readPage('docs/safety.md');

let redis: RedisServer;
let postgres: PostgresServer;
const services: LockService[] = [];

beforeAll(async () => {
  [redis, postgres] = await Promise.all([startRedis(), startPostgres()]);
});
afterEach(async () => {
  for (const service of services.splice(0)) await service.close();
});
afterAll(() => Promise.all([redis, postgres].map((server) => server?.stop())));

/** Creates a service with its own connections and queues, as if it were in another process. */
function newService(): LockService {
  const service = new LockService({
    backend: redisBackend({ url: redis.url, commandTimeout: '20s' }),
    shutdownTimeout: 0,
  });
  services.push(service);
  return service;
}

interface Work {
  readonly promise: Promise<unknown>;
  /** Whether the update has read the resource and is paused before its write. */
  readonly hasRead: () => boolean;
  resume(): void;
}

/** Starts an update of the resource, which pauses before its write until `resume` is called. */
function begin<T>(change: (compute: (value: T) => Promise<T>) => Promise<unknown>, compute: (value: T) => T): Work {
  let resume!: () => void;
  let isPaused = false;
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  const promise = change(async (value) => {
    isPaused = true;
    await resumed;
    return compute(value);
  });
  promise.catch(() => undefined); // the outcome is checked later
  return { promise, hasRead: () => isPaused, resume };
}

/** Whether the stale holder writes before or after the next holder's write. In both cases, the next holder has already read. */
type Moment = 'before' | 'after';

/**
 * Deletes the first holder's lock from Redis, as a failover can. The next holder acquires the lock and reads. The first holder
 * has not noticed the loss, and writes. Resolves to the outcomes of both holders.
 */
async function race(
  key: string,
  first: () => Work,
  next: () => Work,
  moment: Moment,
): Promise<PromiseSettledResult<unknown>[]> {
  const late = first();
  await until('the first holder', late.hasRead);
  expect(await redis.command('del', `{nestlock:${key}}`)).toBe(1);
  const other = next();
  await until('the next holder', other.hasRead);
  const works = moment === 'before' ? [late, other] : [other, late];
  for (const work of works) {
    work.resume();
    await work.promise.catch(() => undefined);
  }
  return Promise.allSettled([late.promise, other.promise]);
}

describe('fencing in SQL', () => {
  const TABLE = page.blocks.find(({ lang }) => lang === 'sql')!.text;
  let pool: Pool;

  beforeEach(async () => {
    pool = new Pool({ connectionString: postgres.url });
    await pool.query(`${TABLE} INSERT INTO account VALUES ('ada', 100)`);
  });
  afterEach(async () => {
    await pool.query('DROP TABLE account');
    await pool.end();
  });

  /** Lets two holders update one account: a holder that has lost its lock withdraws 30, and the next holder deposits 5. */
  async function raceWith(moment: Moment, replace: Record<string, string> = {}) {
    const { changeBalance } = runFile(page, 'src/change-balance.ts', replace);
    const start = (add: number) => (): Work =>
      begin<number>(
        (compute) => changeBalance(newService(), pool, 'ada', compute),
        (balance) => balance + add,
      );
    const outcomes = await race('account:ada', start(-30), start(5), moment);
    const { rows } = await pool.query<{ balance: number }>('SELECT balance FROM account');
    return { outcomes, balance: rows[0]!.balance };
  }

  it.each(['before', 'after'] as const)('refuses a late holder %s the next one has written', async (moment) => {
    const { outcomes, balance } = await raceWith(moment);
    expect(outcomes).toMatchObject([
      { status: 'rejected', reason: { message: expect.stringContaining('newer fencing token') } },
      { status: 'fulfilled', value: 105 },
    ]);
    expect(balance).toBe(105);
  });

  it('lets holders that are in time write one after the other', async () => {
    const { changeBalance } = runFile(page, 'src/change-balance.ts');
    const adds = [1, 2, 3].map((amount) =>
      changeBalance(newService(), pool, 'ada', async (old: number) => old + amount),
    );
    await Promise.all(adds);
    expect((await pool.query('SELECT balance FROM account')).rows).toEqual([{ balance: 106 }]);
  });

  it('without the check, a late holder overwrites the update of the next one', async () => {
    const unchecked = { 'AND fence = $2': 'AND $2::bigint IS NOT NULL' };
    const { outcomes, balance } = await raceWith('after', unchecked);
    expect(outcomes[1]).toEqual({ status: 'fulfilled', value: 105 });
    expect(balance).toBe(70);
  });

  it('with a check in the last access only, a late write is accepted, and then lost', async () => {
    const atTheEnd = {
      'UPDATE account SET fence = $2 WHERE id = $1 AND fence <= $2 RETURNING balance':
        'SELECT balance FROM account WHERE id = $1 AND fence <= $2',
      'SET balance = $3 WHERE id = $1 AND fence = $2': 'SET balance = $3, fence = $2 WHERE id = $1 AND fence <= $2',
    };
    const { outcomes, balance } = await raceWith('before', atTheEnd);
    expect(outcomes[0]).toMatchObject({ reason: { name: 'LockLostError', result: 70 } }); // the write was accepted
    expect(balance).toBe(105);
  });
});

it('lock.signal cancels a request when the lock is lost', async () => {
  const { refreshFeed } = runFile(page, 'src/refresh-feed.ts');
  const backend = new TestLockBackend();
  const locks = new LockService({ backend, warn: () => undefined });
  services.push(locks);
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;

  try {
    const outcome = refreshFeed(locks, `http://127.0.0.1:${port}`).catch((error: unknown) => error);
    const [, response] = (await once(server, 'request')) as [unknown, ServerResponse];

    backend.lose('feed');

    await until('the cancellation of the request', () => response.destroyed);
    expect(await outcome).toBeInstanceOf(LockLostError);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});
