import { setTimeout as sleep } from 'node:timers/promises';
import { LeaseAttempt } from '../../../lib/backends/kit/lease/attempt';
import { PooledDatabase } from '../../../lib/backends/sql/database/pooled-database';
import { PostgresListener } from '../../../lib/backends/sql/postgres/listener';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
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
    ['shared', 2],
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

  /** Starts services and waits until they receive notifications. To keep listening, each waits for the key "busy" until the test ends. */
  async function listening(count: number): Promise<LockService[]> {
    const services = await Promise.all(Array.from({ length: count }, () => on().service({}, { waitTimeout: '5m' })));
    await on().query(
      "INSERT INTO nestlock (key, holder, expires_at, used_at) VALUES ('lease:nestlock:busy', 'other', 4e15, 0) " +
        'ON CONFLICT (key) DO NOTHING',
    );
    const listen = jest.spyOn(PostgresListener.prototype, 'listen');
    for (const locks of services) locks.acquire('busy').catch(() => undefined);
    const listeners = (): PostgresListener[] => listen.mock.contexts as PostgresListener[];
    await until('notifications', () => listeners().filter((each) => each.hasNotifications).length === count);
    listen.mockRestore();
    return services;
  }

  async function marked(key: string, count: number): Promise<void> {
    const marks = `SELECT jsonb_object_keys(shared) FROM nestlock WHERE key = 'lease:nestlock:${key}'`;
    await until(`${count} marks`, async () => (await on().query(marks)).length === count);
  }

  it('take turns, and a release does not wake all of them', async () => {
    const [services, rounds] = [await listening(16), 4];
    // Count only the attempts that a release's notification starts. Attempts after a timer depend on the machine's load.
    const tryAcquire = jest.spyOn(LeaseAttempt.prototype, 'tryAcquire');
    const { listen } = PostgresListener.prototype;
    let attempts = 0;
    jest.spyOn(PostgresListener.prototype, 'listen').mockImplementation(function (this: PostgresListener, row, wake) {
      // A release sends two notifications that arrive together, and only one lists the next waiters (`next`). This flag covers both.
      let isRelease = false;
      return listen.call(this, row, (next) => {
        const before = tryAcquire.mock.calls.length;
        isRelease ||= next !== undefined;
        queueMicrotask(() => (isRelease = false));
        wake(next);
        if (isRelease) attempts += tryAcquire.mock.calls.length - before;
      });
    });
    const lock = await services[0]!.acquire('hot');
    const turns: number[] = [];
    const working = services.map(async (locks, i) => {
      for (let round = 0; round < rounds; round++) await locks.run('hot', () => sleep(5, turns.push(i)));
    });
    await marked('hot', services.length);
    await Promise.all([lock.release(), ...working]);
    jest.restoreAllMocks();
    // Expects about one attempt per acquisition. If each release woke every service, there would be more than ten per acquisition.
    expect(attempts).toBeGreaterThan(0);
    expect(attempts / turns.length).toBeLessThan(5);
    expect(new Set(turns.slice(0, 2 * services.length)).size).toBe(services.length);
  });
});
