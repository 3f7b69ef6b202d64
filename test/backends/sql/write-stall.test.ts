import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../../lib/core/lock-service';
import { rowsUsedBy } from '../../support/lease-rows';
import { startPgBouncer } from '../../support/servers/pgbouncer';
import type { PostgresServer } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';
import { type Database, DATABASES, type Options } from './databases';
import { closeLater, type Fixture, gate, STRATEGIES, useDatabase } from './support';

const [POSTGRES, MYSQL] = DATABASES as [Database, Database];

/** The backend's `commandTimeout`, in ms. */
const commandTimeout = 400;

/** The documented maximum number of database sessions for a pool of 10 connections. */
const LIMIT = 11;

/**
 * How many sessions above `LIMIT` are tolerated, because a busy server may still list sessions that it is closing. A broken limit would
 * exceed this tolerance: each timeout would add up to 10 sessions.
 */
const CLOSING = 5;

/** Blocks writes, and resolves with a function that unblocks them. */
type Stall = (on: Fixture) => Promise<() => Promise<unknown>>;

const standbyDown: Stall = async (on) => {
  const setStandby = (name: string): Promise<unknown> =>
    on.query(`ALTER SYSTEM SET synchronous_standby_names = '${name}'`, 'SELECT pg_reload_conf()');
  await setStandby('absent');
  const writes: Promise<unknown>[] = [];
  await until('a commit that waits for the standby', async () => {
    writes.push(on.query('INSERT INTO counters VALUES (md5(random()::text), 0)'));
    return (await on.query("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'")).length > 0;
  });
  return () => Promise.all([setStandby(''), ...writes]);
};

const lockedBy =
  (lock: readonly string[], unlock: string): Stall =>
  async (on) => {
    const operator = await on.pool(1).connect();
    for (const sql of lock) await operator.query(sql);
    return () => operator.query(unlock).finally(() => operator.release());
  };

const backup = lockedBy(['FLUSH TABLES WITH READ LOCK'], 'UNLOCK TABLES');
const migration = lockedBy(['BEGIN', 'LOCK TABLE nestlock'], 'ROLLBACK');

async function pgBouncerUrl(on: Fixture): Promise<string> {
  const pooler = await startPgBouncer(on.server as unknown as PostgresServer);
  closeLater(() => pooler.stop());
  return pooler.url;
}

/** Starts a service and retries its first call, because that call can exceed the short `commandTimeout` on a busy machine. */
async function startService(on: Fixture, options: Options): Promise<LockService> {
  const locks = on.unopened({ commandTimeout, ...options }, { ttl: 1_000, warn: () => undefined });
  await until('the first lock', () => locks.run('known', () => true));
  return locks;
}

/** Locks a new and a known key 20 times a second, and adds each error to `errors`. The returned function stops the load. */
function startLoad(locks: LockService, errors: string[] = []): () => Promise<void> {
  const calls: Promise<unknown>[] = [];
  const call = (key: string): void =>
    void calls.push(locks.run(key, () => true, { waitTimeout: 3_000 }).catch((error) => errors.push(String(error))));
  const timer = setInterval(() => ['known', `new:${Math.random()}`].forEach(call), 50);
  return async () => {
    clearInterval(timer);
    await Promise.all(calls);
  };
}

/** Keeps the load running until a call has failed with `expected`: on a busy machine, the first calls time out before they connect. */
async function expectBoundedSessions(on: Fixture, stall: Stall, options: Options, expected = /./): Promise<string[]> {
  const locks = await startService(on, options);
  const resume = await stall(on);
  const sessions = async (): Promise<number> =>
    (await on.query(on.database.sessions)).filter(({ query }) => !String(query).includes('counters')).length;
  const errors: string[] = [];
  const stopLoad = startLoad(locks, errors);
  const counts: number[] = [];
  try {
    while (counts.length < 10) counts.push(await sleep(commandTimeout).then(sessions));
    await until(`an error that matches ${expected}`, () => errors.some((error) => expected.test(error)));
    counts.push(await sessions());
  } finally {
    await stopLoad();
    await resume();
  }
  expect(Math.max(...counts)).toBeLessThanOrEqual(LIMIT + CLOSING);
  const keys = Array.from({ length: 20 }, (_, i) => `after:${i}`);
  await until('locks after the stall', () => Promise.all(['known', ...keys].map((key) => locks.run(key, () => true))));
  return errors;
}

describe('PostgreSQL cannot write', () => {
  const on = useDatabase(POSTGRES);

  it.each(STRATEGIES)('%s: sessions are bounded while the synchronous standby is down', async (strategy) => {
    const expected = /LockUnavailableError: .*still running \d+ statements.*synchronous standby/;
    const errors = await expectBoundedSessions(on(), standbyDown, { strategy }, expected);
    expect(errors.join()).toMatch(expected);
  });

  it.each(['lease', 'transaction'] as const)('%s: sessions are bounded behind PgBouncer', async (strategy) => {
    const options = { strategy, url: await pgBouncerUrl(on()), options: { max: 6 } };
    expect(await expectBoundedSessions(on(), standbyDown, options)).not.toEqual([]);
  });

  it("sessions are bounded while the table is locked, with the settings of the application's pool", async () => {
    const options = { strategy: 'transaction', pool: on().pool(10).pool } as const;
    expect(await expectBoundedSessions(on(), migration, options)).not.toEqual([]);
  });

  it('a COMMIT that waits for the standby is never cancelled', async () => {
    const locks = await startService(on(), { strategy: 'transaction' });
    const written = gate();
    const stalled = gate();
    const commit = (): Promise<unknown> =>
      locks.run(
        'known',
        async (lock) => {
          await on().write(lock, 'unreplicated');
          written.open();
          await stalled.opened;
        },
        { ttl: 6_000 },
      );
    const outcome = until('an unknown outcome', () =>
      commit().then(
        () => 'committed',
        (error: { outcome?: string }) => error.outcome,
      ),
    );
    await written.opened;
    const resume = await standbyDown(on());
    const stopLoad = startLoad(locks);
    try {
      stalled.open();
      expect(await outcome).toBe('unknown');
      await sleep(3 * commandTimeout);
      expect(await on().written()).toEqual([]); // the write would be visible if nestlock had cancelled the COMMIT's wait for the standby
    } finally {
      await stopLoad();
      await resume();
    }
    await until('the commit', async () => (await on().written()).length > 0);
  });

  const cancelCommits = (): Promise<unknown> =>
    until('a commit that waits for the standby', async () => {
      const waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = 'nestlock'";
      return (await on().query(`SELECT pg_cancel_backend(pid) ${waiting} AND query NOT LIKE '%purge%'`)).length > 0;
    });

  it('lease: a commit that an operator cancels grants no lock', async () => {
    const locks = await on().service({ commandTimeout: '10m' });
    await locks.run('known', () => undefined);
    const resume = await standbyDown(on());
    const section = jest.fn();
    const running = locks.run('known', section, { waitTimeout: '10m' });
    try {
      await cancelCommits();
      await cancelCommits(); // the backend retries the acquisition, so its second commit is cancelled too
      expect(section).not.toHaveBeenCalled();
    } finally {
      await resume();
    }
    await running;
  });

  it('transaction: a COMMIT that an operator cancels has an unknown outcome', async () => {
    const locks = await on().service({ strategy: 'transaction' }, { ttl: '10m' });
    let resume = (): Promise<unknown> => Promise.resolve();
    const stalled = gate();
    const running = locks.run('known', async (lock) => {
      await on().write(lock, 'unreplicated');
      resume = await standbyDown(on());
      stalled.open();
    });
    try {
      await Promise.all([
        expect(running).rejects.toMatchObject({ outcome: 'unknown' }),
        stalled.opened.then(cancelCommits),
      ]);
    } finally {
      await resume();
    }
  });

  it("abandoned waits do not keep their slots while another process's identical wait continues", async () => {
    const [holder, patient] = [
      await on().service({ strategy: 'transaction' }),
      await on().service({ strategy: 'transaction' }),
    ];
    const locks = await on().service({ strategy: 'transaction', options: { max: 3 } });
    const lock = await holder.acquire('k');
    const waiting = patient.run('k', () => true, { waitTimeout: '10m' });
    try {
      for (let i = 0; i < 5; i++) {
        await on().waiting(1);
        const abort = new AbortController();
        const cancelled = locks.acquire('k', { signal: abort.signal }).catch(() => undefined);
        await on().waiting(2);
        abort.abort();
        await cancelled;
      }
    } finally {
      await lock.release();
    }
    expect(await waiting).toBe(true);
  });
});

describe(`${MYSQL.name} cannot write`, () => {
  const on = useDatabase(MYSQL);

  it.each(STRATEGIES)('%s: sessions are bounded during a backup lock', async (strategy) => {
    expect(await expectBoundedSessions(on(), backup, { strategy })).not.toEqual([]);
  });

  it('a COMMIT that waits for a backup lock is never killed', async () => {
    const proxy = await on().proxy();
    const locks = await on().service(
      { strategy: 'transaction', url: proxy.url, commandTimeout: 5_000, options: { connectionLimit: 2 } },
      { ttl: 5_000 },
    );
    let resume = (): Promise<unknown> => Promise.resolve();
    let id: unknown;
    try {
      const running = locks.run('k', async (lock) => {
        id = await on().connectionOf(lock);
        resume = await backup(on());
      });
      await expect(running).rejects.toMatchObject({ outcome: 'unknown' });
      // Sends more statements than the pool has connections, which makes the backend check whether the timed-out COMMIT is still running.
      await Promise.allSettled(['a', 'b', 'c'].map((key) => locks.forget(key)));
      const sent: string[] = [];
      proxy.cut((connection) => !sent.push(connection.sent)); // collects the sent data, and cuts none
      expect(sent.join()).toContain(`(ID = ${String(id)} AND`);
      expect(sent.join()).not.toContain(`KILL ${String(id)}`);
    } finally {
      await resume();
    }
  });
});

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it('connections that have died silently do not keep their slots', async () => {
    const proxy = await on().proxy();
    const options = database.sized(2);
    const locks = await startService(on(), { url: proxy.url, options });
    for (let i = 0; i < 5; i++) {
      proxy.silence();
      await until('a lock on a new connection', () => locks.run(`k${i}`, () => true));
    }
    expect(proxy.dropped).toBeGreaterThanOrEqual(5);
    await proxy.restore();
  });
});

describe('PostgreSQL, while the synchronous standby is down', () => {
  const on = useDatabase(POSTGRES);

  const stalled = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%nestlock%'";
  const untilStalled = () => until('a commit that waits', async () => (await on().query(stalled)).length > 0);

  // PostgreSQL commits transactions with NOTIFY one at a time, so such a commit must not wait for a standby or a disk.
  it.each(['exclusive', 'shared'] as const)('a release with a waiter ends, but grants no lock: %s', async (mode) => {
    const warn = jest.fn();
    const open = () => on().service({ commandTimeout: '30s' }, { ttl: '5m', warn });
    const [lock, waiter] = [await (await open()).acquire(mode, { mode }), await open()];
    const section = jest.fn();
    const waiting = waiter.run(mode, section);
    await until(
      'a mark',
      async () => (await on().query(`SELECT 1 FROM nestlock WHERE awaited AND key LIKE '%${mode}'`)).length,
    );
    const resume = await standbyDown(on());
    try {
      await lock.release();
      await untilStalled();
      expect([warn.mock.calls, section.mock.calls]).toEqual([[], []]);
    } finally {
      await resume();
    }
    await waiting;
  });

  it('a reader leaves without waiting, but its renewal waits for the standby', async () => {
    const warn = jest.fn();
    const locks = await on().service({ commandTimeout: '30s' }, { ttl: '5m', warn });
    const acquire = () => locks.acquire('readers', { mode: 'shared' });
    const [leaving, staying] = [await acquire(), await acquire()];
    const rows = await rowsUsedBy(() => locks.inspect('readers'));
    const resume = await standbyDown(on());
    try {
      await leaving.release();
      const { name, shared } = await rows.read('lease:nestlock:readers');
      void rows.send((statements, db) => statements.amend(db, name, Object.keys(shared), 600_000));
      await untilStalled();
    } finally {
      await resume();
    }
    await staying.release();
    expect(warn).not.toHaveBeenCalled();
  });
});
