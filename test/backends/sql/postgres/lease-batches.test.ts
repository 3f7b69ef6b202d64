// Concurrent acquisitions and releases of PostgreSQL leases share one statement.
import type { Pool } from 'pg';
import { PostgresLease } from '../../../../lib/backends/sql/postgres/lease';
import type { Lock } from '../../../../lib/core/lock';
import type { LockService } from '../../../../lib/core/lock-service';
import { startPgBouncer } from '../../../support/servers/pgbouncer';
import type { PostgresServer } from '../../../support/servers/postgres';
import { until } from '../../../support/servers/until';
import { DATABASES, type UserConnection } from '../databases';
import { closeLater, gate, useDatabase, waited } from '../support';

const on = useDatabase(DATABASES[0]!);
const LONG = { ttl: '10m' } as const;

let takeAll: jest.SpyInstance;
let releaseAll: jest.SpyInstance;
beforeEach(() => {
  takeAll = jest.spyOn(PostgresLease.prototype, 'takeAll');
  releaseAll = jest.spyOn(PostgresLease.prototype, 'releaseAll');
});
afterEach(() => jest.restoreAllMocks());

let prefix = 0;
/** Returns new keys, in the order of their row names. */
const newKeys = (count: number): string[] => (
  prefix++,
  Array.from({ length: count }, (_, i) => `${prefix}-${100 + i}`)
);

const acquireAll = (locks: LockService, keys: readonly string[]): Promise<Lock[]> =>
  Promise.all(keys.map((key) => locks.acquire(key)));
const releaseEach = (locks: readonly (Lock | null)[]): Promise<unknown> =>
  Promise.all(locks.map(async (lock) => lock?.release()));

/** Returns the keys that have a holder in the table. */
async function held(keys: readonly string[]): Promise<string[]> {
  const rows = await on().query('SELECT key FROM nestlock WHERE holder IS NOT NULL');
  return keys.filter((key) => rows.some((row) => row['key'] === `lease:nestlock:${key}`));
}

/** Returns the outcome of each call of a batch statement: 'ok' or an SQLSTATE. */
const outcomesOf = (spy: jest.SpyInstance): Promise<unknown[]> =>
  Promise.all(
    spy.mock.results.map(({ value }) =>
      (value as Promise<unknown>).then(
        () => 'ok',
        (error: { code?: string }) => error.code,
      ),
    ),
  );

/** Locks a row in an open transaction, until the returned function is called. */
async function lockRow(key: string): Promise<() => Promise<void>> {
  const connection: UserConnection = await on().pool(1).connect();
  await connection.query('BEGIN');
  await connection.query(`SELECT FROM nestlock WHERE key = 'lease:nestlock:${key}' FOR UPDATE`);
  return async () => {
    await connection.query('ROLLBACK');
    connection.release();
  };
}

/** Checks that two services exclude each other and get increasing tokens, in rounds in which both request all keys at once. */
async function compete(services: readonly LockService[], betweenRounds?: () => Promise<unknown>): Promise<void> {
  const keys = newKeys(20);
  const tokens = keys.map(() => 0n);
  for (let round = 0; round < 4; round++) {
    const results = await Promise.all(services.map((locks) => Promise.all(keys.map((key) => locks.tryAcquire(key)))));
    keys.forEach((_, i) => {
      const winners = results.flatMap((locks) => locks[i] ?? []);
      expect(winners).toHaveLength(1);
      expect(winners[0]!.fencingToken).toBeGreaterThan(tokens[i]!);
      tokens[i] = winners[0]!.fencingToken;
    });
    await releaseEach(results.flat());
    expect(await held(keys)).toEqual([]);
    await betweenRounds?.();
  }
  expect(await outcomesOf(takeAll)).toContain('ok');
  expect(await outcomesOf(releaseAll)).toContain('ok');
}

it('acquires 64 keys with two statements, and releases them with two', async () => {
  const [locks, keys] = [await on().service({}, LONG), newKeys(64)];
  const single = (['take', 'release'] as const).map((name) => jest.spyOn(PostgresLease.prototype, name));
  const all = await acquireAll(locks, keys);
  expect(await held(keys)).toEqual(keys);
  await releaseEach(all);
  expect(await held(keys)).toEqual([]);
  expect([...single, takeAll, releaseAll].map((spy) => spy.mock.calls.length)).toEqual([1, 1, 1, 1]);
});

it('excludes another service, and issues increasing tokens', async () => {
  await compete([await on().service({}, LONG), await on().service({}, LONG)]);
});

it('does not take a row that another process takes while the batch runs', async () => {
  const [locks, keys] = [await on().service({ commandTimeout: '60s' }, LONG), newKeys(5)];
  await releaseEach(await acquireAll(locks, keys));
  // The trigger pauses the batch after it has seen the row as free, and before it locks the row.
  const row = `'lease:nestlock:${keys[3]}'`;
  await on().query(
    'CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ' +
      `WHILE EXISTS (SELECT FROM nestlock WHERE key = ${row} AND holder IS NULL) LOOP PERFORM pg_sleep(0.01); END LOOP; RETURN NEW; END $$`,
    `CREATE TRIGGER pause BEFORE INSERT ON nestlock FOR EACH ROW WHEN (NEW.key = ${row}) EXECUTE FUNCTION pause()`,
  );
  closeLater(() => on().query('DROP FUNCTION pause CASCADE'));
  const requests = Promise.all(keys.map((key) => locks.tryAcquire(key)));
  await until(
    'the pause',
    async () => (await on().query("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).length > 0,
  );
  await on().query(`UPDATE nestlock SET holder = 'other', expires_at = 4e15 WHERE key = ${row}`);
  const all = await requests;
  expect(all.map((lock) => lock !== null)).toEqual([true, true, true, false, true]);
  await releaseEach(all);
});

it('issues a greater token than the row has, also if that is ahead of the clock', async () => {
  const [locks, keys] = [await on().service({}, LONG), newKeys(5)];
  await releaseEach(await acquireAll(locks, keys));
  await on().query(`UPDATE nestlock SET fence = 4e15 WHERE key LIKE 'lease:nestlock:${prefix}-%'`);
  const all = await acquireAll(locks, keys);
  expect(all.map(({ fencingToken }) => fencingToken)).toEqual(keys.map(() => 4_000_000_000_000_001n));
  await releaseEach(all);
});

it('gives each caller its own ttl and label', async () => {
  const [locks, keys] = [await on().service(), newKeys(5)];
  const all = await Promise.all(keys.map((key, i) => locks.acquire(key, { ttl: `${i + 1}h`, label: `it's ${i}` })));
  const states = await Promise.all(keys.map(async (key) => (await locks.inspect(key)).holders[0]!));
  expect(states.map(({ label, remainingTime }) => [label, Math.round(remainingTime! / 3_600_000)])).toEqual(
    keys.map((_, i) => [`it's ${i}`, i + 1]),
  );
  await releaseEach(all);
});

it('does not release a lock that another service has taken over', async () => {
  const [locks, other, keys] = [await on().service({}, LONG), await on().service({}, LONG), newKeys(6)];
  const all = await acquireAll(locks, keys);
  await other.free(keys[3]!);
  const next = await other.acquire(keys[3]!);
  await Promise.allSettled(all.map((lock) => lock.release()));
  expect(await held(keys)).toEqual([keys[3]]);
  await next.release();
});

it('notifies the waiters of the released rows', async () => {
  const [locks, keys] = [await on().service({}, LONG), newKeys(6)];
  const all = await acquireAll(locks, keys);
  const [pool, payloads] = [on().pool(1), [] as string[]];
  const listener = await (pool.pool as Pool).connect();
  closeLater(async () => listener.release());
  listener.on('notification', ({ payload }) => payloads.push(payload!));
  await listener.query('LISTEN nestlock');
  const waiting = (await on().service({}, LONG)).acquire(keys[3]!);
  await waited(keys[3]!);
  const row = `lease:nestlock:${keys[3]}`;
  await until(
    'the mark',
    async () => (await on().query(`SELECT FROM nestlock WHERE key = '${row}' AND awaited`)).length > 0,
  );
  await releaseEach(all);
  await until(
    'both notifications',
    () => payloads.includes(row) && payloads.some((each) => /^next /.test(each) && each.endsWith(row)),
  );
  await (await waiting).release();
});

it('a stuck row delays only the acquisition of that row', async () => {
  const [locks, keys] = [await on().service({ commandTimeout: '60s' }, LONG), newKeys(10)];
  await releaseEach(await acquireAll(locks, keys));
  const unlock = await lockRow(keys[5]!);
  const requests = keys.map((key) => locks.acquire(key));
  const others = await Promise.all(requests.filter((_, i) => i !== 5));
  expect(await outcomesOf(takeAll)).toEqual(['ok', '55P03']);
  await unlock();
  await releaseEach([...others, await requests[5]!]);
});

it('several stuck statements do not block later requests', async () => {
  const [locks, keys] = [await on().service({ commandTimeout: '10m' }, LONG), newKeys(5)];
  await releaseEach(await acquireAll(locks, keys));
  const stuck = keys.slice(0, 3);
  const unlocks = await Promise.all(stuck.map(lockRow));
  const requests = acquireAll(locks, stuck);
  let other: Lock | undefined;
  try {
    const waiting = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    await until('three stuck statements', async () => (await on().query(waiting)).length === stuck.length);
    void locks.acquire(keys[4]!).then((lock) => (other = lock));
    await until('the other lock', () => other);
  } finally {
    await Promise.all(unlocks.map((unlock) => unlock()));
  }
  await releaseEach([other!, ...(await requests)]);
});

it('a stuck row delays only the release of that row', async () => {
  const [locks, keys] = [await on().service({ commandTimeout: '60s' }, LONG), newKeys(10)];
  const all = await acquireAll(locks, keys);
  const unlock = await lockRow(keys[5]!);
  const releases = all.map((lock) => lock.release());
  await Promise.all(releases.filter((_, i) => i !== 5));
  expect([await held(keys), await outcomesOf(releaseAll)]).toEqual([[keys[5]], ['ok']]);
  await unlock();
  await releases[5];
  expect(await held(keys)).toEqual([]);
});

it('locks rows in the order of their names, so that two batches cannot deadlock', async () => {
  const [locks, keys] = [await on().service({}, LONG), newKeys(10)];
  const [first, ...batch] = [...keys].reverse();
  await on().query(
    'CREATE TABLE locked (n serial, key text)',
    'CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO locked (key) VALUES (NEW.key); RETURN NEW; END $$',
    'CREATE TRIGGER note BEFORE INSERT ON nestlock FOR EACH ROW EXECUTE FUNCTION note()',
  );
  closeLater(() => on().query('DROP FUNCTION note CASCADE', 'DROP TABLE locked'));
  await releaseEach(await acquireAll(locks, [first!, ...batch]));
  const order = await on().query(
    `SELECT key FROM locked WHERE key LIKE 'lease:%' AND key <> 'lease:nestlock:${first}' ORDER BY n`,
  );
  expect(order.map(({ key }) => key)).toEqual(batch.reverse().map((key) => `lease:nestlock:${key}`));
});

it('services that request the same keys in opposite orders get every lock', async () => {
  const [services, keys] = [[await on().service({}, LONG), await on().service({}, LONG)], newKeys(60)];
  const inside = new Set<string>();
  const section = async (key: string): Promise<void> => {
    expect(inside.has(key)).toBe(false);
    inside.add(key);
    await new Promise(setImmediate);
    inside.delete(key);
  };
  for (let round = 0; round < 5; round++)
    await Promise.all(services.flatMap((locks) => keys.reverse().map((key) => locks.run(key, () => section(key)))));
  expect(await outcomesOf(takeAll)).not.toContain('40P01');
});

describe('the reply for a batch is lost', () => {
  /** Starts a service whose first call of the spied batch method runs on the server, but then throws a connection error. */
  async function losing(spy: jest.SpyInstance): Promise<LockService> {
    const locks = await on().service({}, LONG);
    const name = spy === takeAll ? 'takeAll' : 'releaseAll';
    spy.mockImplementationOnce(async function (this: PostgresLease, ...args: [never, never]) {
      await this[name](...args);
      throw Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' });
    });
    return locks;
  }

  it('each caller gets its lock with the retry', async () => {
    const [proxy, keys] = [await on().proxy(), newKeys(10)];
    const locks = await on().service({ url: proxy.url }, LONG);
    const hasBatch = ({ sent }: { sent: string }): boolean => sent.includes(`lease:nestlock:${keys[9]}`);
    proxy.drop('replies', hasBatch);
    const requests = acquireAll(locks, keys);
    await until('the commit of the batch', async () => (await held(keys)).length === keys.length);
    proxy.cut(hasBatch);
    await proxy.restore();
    await releaseEach(await requests);
    await until('the release of all rows', async () => (await held(keys)).length === 0);
  });

  it('a caller that has aborted leaves no lock', async () => {
    const [locks, keys, controller] = [await losing(takeAll), newKeys(6), new AbortController()];
    const requests = keys.map((key) => locks.acquire(key, { signal: controller.signal }));
    await until('the batch', () => takeAll.mock.calls.length > 0);
    controller.abort();
    for (const result of await Promise.allSettled(requests))
      if (result.status === 'fulfilled') await result.value.release();
    await Promise.allSettled(takeAll.mock.results.map(({ value }) => value as unknown));
    await until('the release of all rows', async () => (await held(keys)).length === 0);
  });

  it('a release is not reported as a lost lock', async () => {
    const [locks, keys] = [await losing(releaseAll), newKeys(6)];
    const [end, entered] = [gate(), new Set<string>()];
    const runs = Promise.all(keys.map((key) => locks.run(key, () => (entered.add(key), end.opened))));
    await until('all critical sections', () => entered.size === keys.length);
    end.open();
    await expect(runs).resolves.toHaveLength(6);
    expect(await outcomesOf(releaseAll)).toContain('ECONNRESET');
    expect(await held(keys)).toEqual([]);
  });
});

it('a caller that aborts does not affect the others in its batch, and leaves no lock', async () => {
  const [locks, keys, controller] = [await on().service({}, LONG), newKeys(6), new AbortController()];
  takeAll.mockImplementationOnce(function (this: PostgresLease, ...args: [never, never]) {
    controller.abort(new Error('aborted'));
    return this.takeAll(...args);
  });
  const requests = keys.map((key, i) => locks.acquire(key, i === 3 ? { signal: controller.signal } : {}));
  await expect(requests[3]).rejects.toThrow('aborted');
  const others = await Promise.all(requests.filter((_, i) => i !== 3));
  await until('the release of the aborted lock', async () => !(await held(keys)).includes(keys[3]!));
  expect(await held(keys)).toHaveLength(5);
  await releaseEach(others);
});

it('works with a pool of one connection, on which the application runs DISCARD ALL', async () => {
  const pools = [on().pool(1), on().pool(1)];
  const services = await Promise.all(pools.map(({ pool }) => on().service({ pool }, LONG)));
  await compete(services, () => Promise.all(pools.map(({ pool }) => (pool as Pool).query('DISCARD ALL'))));
});

it.each([
  ['', []],
  [', with one server connection and DISCARD ALL', ['default_pool_size = 1', 'server_reset_query_always = 1']],
])('works behind PgBouncer in transaction mode%s', async (_, conf) => {
  const bouncer = await startPgBouncer(on().server as unknown as PostgresServer, { conf });
  closeLater(() => bouncer.stop());
  const options = { url: bouncer.url, notifications: false };
  await compete([await on().service(options, LONG), await on().service(options, LONG)]);
});
