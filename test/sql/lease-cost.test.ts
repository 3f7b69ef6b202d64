import { setTimeout as sleep } from 'node:timers/promises';
import { PooledDatabase } from '../../lib/backends/sql/database/pooled-database';
import { PostgresLease } from '../../lib/backends/sql/lease/postgres';
import type { LockService } from '../../lib/core/lock-service';
import { until } from '../servers/until';
import { DATABASES } from './databases';
import { useDatabase } from './support';

/** Counts the statements that all services send for a key during the action. */
async function countStatements(key: string, action: () => Promise<unknown>): Promise<number> {
  const query = jest.spyOn(PooledDatabase.prototype, 'query');
  try {
    await action();
    return query.mock.calls.filter((call) => JSON.stringify(call).includes(`lease:nestlock:${key}`)).length;
  } finally {
    query.mockRestore();
  }
}

describe.each(DATABASES)('$name: a lease', (database) => {
  const on = useDatabase(database);

  it.each([
    ['exclusive', 2],
    ['shared', 4],
  ] as const)('takes as many statements for a new key as for a used key: %s', async (mode, expected) => {
    const locks = await on().service({}, { ttl: '10m' });
    const count = (): Promise<number> => countStatements(mode, () => locks.run(mode, () => undefined, { mode }));
    expect([await count(), await count()]).toEqual([expected, expected]);
  });

  it.each([{}, { permits: 1 }])('has one holder when services race to create its row: %j', async (options) => {
    const services = await Promise.all([1, 2, 3, 4].map(() => on().service()));
    for (let i = 0; i < 10; i++) {
      const key = `race ${JSON.stringify(options)} ${i}`;
      const locks = (await Promise.all(services.map((each) => each.tryAcquire(key, options)))).filter((lock) => lock);
      expect(locks).toHaveLength(1);
      await locks[0]!.release();
    }
  });

  it('has a greater fencing token after its row was deleted', async () => {
    const locks = await on().service();
    let last = 0n;
    for (const mode of ['exclusive', 'shared', 'exclusive'] as const) {
      const token = await locks.run('deleted', (lock) => lock.fencingToken, { mode });
      expect(token).toBeGreaterThan(last);
      last = token;
      await on().query('DELETE FROM nestlock');
    }
  });

  it('is neither changed nor, in PostgreSQL, locked by a failed attempt', async () => {
    const [holder, other] = [await on().service({}, { ttl: '10m' }), await on().service()];
    const lock = await holder.acquire('held');
    const columns = database.name === 'PostgreSQL' ? '*, xmax::text' : '*';
    const read = () => on().query(`SELECT ${columns} FROM nestlock WHERE holder IS NOT NULL`);
    const before = await read();
    expect(await other.tryAcquire('held')).toBeNull();
    expect(await read()).toEqual(before);
    await lock.release();
  });
});

describe('PostgreSQL: services that wait for one lease', () => {
  const on = useDatabase(DATABASES[0]!);

  /** Starts services whose notifications work: each has a caller that waits for another key until the test ends. */
  async function listening(count: number): Promise<LockService[]> {
    const services = await Promise.all(Array.from({ length: count }, () => on().service({}, { waitTimeout: '5m' })));
    await on().query(
      "INSERT INTO nestlock (key, holder, expires_at, used_at) VALUES ('lease:nestlock:busy', 'other', 4e15, 0) " +
        'ON CONFLICT (key) DO NOTHING',
    );
    await addDeadMark('busy'); // a waiter that still polls adds no second mark
    for (const locks of services) locks.acquire('busy').catch(() => undefined);
    await marked('busy', count + 1);
    return services;
  }

  async function marked(key: string, count: number): Promise<void> {
    const marks = `SELECT jsonb_object_keys(shared) FROM nestlock WHERE key = 'lease:nestlock:${key}'`;
    await until(`${count} marks`, async () => (await on().query(marks)).length === count);
  }

  /** Adds the mark of a waiter that came first and never asks again. */
  async function addDeadMark(key: string): Promise<void> {
    const mark = `'{"dead": [0, -1, null, 4000000000000000]}'`;
    await on().query(`UPDATE nestlock SET shared = ${mark} WHERE key = 'lease:nestlock:${key}'`);
  }

  it('take turns, with a number of statements per lock that does not grow with the services', async () => {
    const [services, rounds] = [await listening(16), 4];
    const lock = await services[0]!.acquire('hot');
    const turns: number[] = [];
    const working = services.map(async (locks, i) => {
      for (let round = 0; round < rounds; round++) await locks.run('hot', () => sleep(5, turns.push(i)));
    });
    await marked('hot', services.length);
    const takes = jest.spyOn(PostgresLease.prototype, 'take');
    await Promise.all([lock.release(), ...working]);
    // Two for each lock. If each release woke every service, there would be about ten.
    expect(takes.mock.calls.length / turns.length).toBeLessThan(4);
    takes.mockRestore();
    expect(new Set(turns.slice(0, 2 * services.length)).size).toBe(services.length);
  });

  it('leave a free lock to an earlier waiter, and remove its mark if it misses its turn', async () => {
    const [locks] = await listening(1);
    await locks!.run('dead', () => addDeadMark('dead'));
    await locks!.run('dead', () => marked('dead', 0));
  });

  it('do not keep a free lock from tryAcquire', async () => {
    const [locks] = await listening(1);
    await locks!.run('try', () => addDeadMark('try'));
    const lock = await locks!.tryAcquire('try');
    expect(lock).not.toBeNull();
    await lock!.release();
  });

  it('cannot renew a lost lease through a late mark', async () => {
    const lock = await (await on().service()).acquire('late', { ttl: '3s' });
    await on().query(
      "UPDATE nestlock SET shared = jsonb_build_object(holder, '[0, -1, null, 4000000000000000]'::jsonb), holder = 'other' " +
        "WHERE key = 'lease:nestlock:late'",
    );
    await until('the loss', () => lock.signal.aborted);
    await lock.release().catch(() => undefined);
  });
});
