import { Client } from 'pg';
import { LockService } from '../../../../lib/core/lock-service';
import { postgresBackend, postgresTable, transactionOf } from '../../../../lib/backends/sql/postgres';
import { type PgBouncerServer, startPgBouncer } from '../../../support/servers/pgbouncer';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres';
import { until } from '../../../support/servers/until';

describe('PgBouncer in transaction mode', () => {
  let postgres: PostgresServer;
  let bouncer: PgBouncerServer;
  const services: LockService[] = [];

  beforeAll(async () => {
    postgres = await startPostgres();
    bouncer = await startPgBouncer(postgres, { mode: 'transaction' });
  });
  afterEach(() => Promise.all(services.splice(0).map((service) => service.close())));
  afterAll(async () => {
    await bouncer?.stop();
    await postgres?.stop();
  });

  function serviceOn(options: object, url = bouncer.url): LockService {
    const service = new LockService({
      backend: postgresBackend({ url, commandTimeout: '10s', ...options }),
      maxLocalHandoffs: 0,
      waitTimeout: '60s',
    });
    services.push(service);
    return service;
  }

  it('notifications do not arrive: one warning says so, and waiters ask again', async () => {
    const emitWarning = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    const [a, b] = [serviceOn({ commandTimeout: 2_000 }), serviceOn({ notifications: false })];
    const lock = await b.acquire('k', { ttl: '60s' });
    const waiting = [a.acquire('k'), a.acquire('k')];
    await until('a warning', () => emitWarning.mock.calls.length > 0);
    await lock.release();
    for (const next of waiting) await (await next).release();
    expect(emitWarning.mock.calls).toEqual([
      [
        expect.stringMatching(/a test notification did not arrive within 2000 ms.*set "notifications" to false/),
        { type: 'NestlockWarning', code: 'NESTLOCK_NOTIFICATIONS' },
      ],
    ]);
    emitWarning.mockRestore();
  });

  it('100 callers of 5 keys exclude each other, and tokens increase', async () => {
    const pair = [serviceOn({ notifications: false }), serviceOn({ notifications: false })];
    const tokens = new Map<string, bigint>();
    const inside = new Set<string>();
    const work = (i: number): Promise<void> =>
      pair[i % 2]!.run(`load${i % 5}`, async (lock) => {
        const key = `load${i % 5}`;
        expect(inside.has(key)).toBe(false);
        inside.add(key);
        await new Promise((resolve) => setImmediate(resolve));
        inside.delete(key);
        expect(lock.fencingToken).toBeGreaterThan(tokens.get(key) ?? 0n);
        tokens.set(key, lock.fencingToken);
      });
    await Promise.all(Array.from({ length: 100 }, (_, i) => work(i)));
  });

  it('settings that another client leaves on a session do not lead to another table', async () => {
    await postgres.query('CREATE SCHEMA other');
    await postgres.query('CREATE ROLE other');
    await postgres.query(postgresTable('public.fresh'));
    const client = new Client(bouncer.url);
    await client.connect();
    const leave = async (): Promise<void> => void (await client.query('SET search_path TO other; SET ROLE other'));
    await leave(); // changes the pooled session's search path and role before the backend looks up the table
    const [a, b] = [
      serviceOn({ notifications: false, table: 'fresh' }),
      serviceOn({ notifications: false, table: 'fresh' }),
    ];
    await a.run('k', () => undefined);
    await leave();
    const lock = await a.acquire('k');
    await leave();
    expect(await b.tryAcquire('k')).toBeNull();
    await lock.release();
    await client.end();
    // Terminates the pooled sessions, because they keep the role that was set in them.
    await postgres.query(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()",
    );
    const tables = await postgres.query("SELECT schemaname FROM pg_tables WHERE tablename = 'fresh'");
    expect(tables).toEqual([{ schemaname: 'public' }]);
  });

  it.each(['transaction', 'optimistic'] as const)('%s works as well', async (strategy) => {
    const [a, b] = [serviceOn({ strategy }), serviceOn({ strategy })];
    await Promise.all([a, b, a, b].map((locks) => locks.run('k', (lock) => transactionOf(lock).query('SELECT 1'))));
  });
});

it('behind PgBouncer, a wrong password, user or database is a wrong setting', async () => {
  const postgres = await startPostgres();
  const bouncer = await startPgBouncer(postgres);
  try {
    for (const change of [{ password: 'wrong' }, { username: 'nobody' }, { pathname: '/nowhere' }]) {
      const url = Object.assign(new URL(bouncer.url), change as object).href;
      const locks = new LockService({ backend: postgresBackend({ url, commandTimeout: '20s' }) });
      await expect(locks.open()).rejects.toMatchObject({ name: 'LockConfigError' });
      await locks.close();
    }
  } finally {
    await bouncer.stop();
    await postgres.stop();
  }
});

it('PgBouncer keeps its clients over a failover to a standby that is behind: fencing tokens still increase', async () => {
  const postgres = await startPostgres();
  const bouncer = await startPgBouncer(postgres, { mode: 'transaction' });
  const locks = new LockService({
    backend: postgresBackend({ url: bouncer.url, strategy: 'transaction', commandTimeout: '20s' }),
    waitTimeout: '60s',
  });
  const token = (key: string): Promise<bigint> => locks.run(key, (lock) => lock.fencingToken);
  try {
    await token('k');
    const [{ last }] = (await postgres.query('SELECT last_value AS last FROM nestlock_fence')) as [{ last: string }];
    const newest = await Promise.all(Array.from({ length: 50 }, (_, i) => token(`k${i % 5}`)));
    const greatest = newest.reduce((a, b) => (a > b ? a : b));
    await postgres.query(`SELECT setval('nestlock_fence', ${last})`); // simulates a standby with an older sequence value
    process.kill(postgres.pid, 'SIGINT');
    await until('the end of the server', () => !postgres.running);
    await postgres.start();
    for (const next of await Promise.all(Array.from({ length: 10 }, (_, i) => token(`k${i % 5}`))))
      expect(next).toBeGreaterThan(greatest);
  } finally {
    await locks.close();
    await bouncer.stop();
    await postgres.stop();
  }
});

describe('PostgreSQL without a pooler', () => {
  let postgres: PostgresServer;
  const services: LockService[] = [];
  const open = (): LockService => {
    const service = new LockService({
      backend: postgresBackend({ url: postgres.url, commandTimeout: '10s' }),
      maxLocalHandoffs: 0,
      waitTimeout: '60s',
    });
    services.push(service);
    return service;
  };

  beforeAll(async () => {
    postgres = await startPostgres({ conf: ["log_statement = 'all'"] });
  });
  afterEach(() => Promise.all(services.splice(0).map((service) => service.close())));
  afterAll(() => postgres?.stop());

  /** Counts the attempts to acquire the key in the server's log. */
  const tries = (key: string): number =>
    postgres
      .log()
      .split(`SET holder = `)
      .filter((text) => text.includes(`lease:nestlock:${key}'`)).length;

  const listening = (): Promise<unknown> =>
    until('somebody who listens', async () => {
      const rows = await postgres.query(`SELECT pid FROM pg_stat_activity WHERE query = 'LISTEN nestlock'`);
      return rows[0]?.['pid'];
    });

  it('a waiter is woken by a notification, and hardly asks meanwhile', async () => {
    const [a, b] = [open(), open()];
    const lock = await a.acquire('quiet', { ttl: '60s' });
    const waiting = b.acquire('quiet', { ttl: '60s' });
    await listening();
    await until('the proof that messages arrive', () => postgres.log().includes(`pg_notify('nestlock', 'test `));
    await until('silence', async () => {
      const asked = tries('quiet'); // the waiter polls until it knows that notifications arrive
      await new Promise((resolve) => setTimeout(resolve, 1_000));
      return tries('quiet') === asked;
    });
    const [before, since] = [tries('quiet'), performance.now()];
    /** Returns the maximum number of attempts so far: the waiter still polls every 2 s, and a busy machine can prolong the test. */
    const most = (): number => Math.ceil((performance.now() - since) / 2_000) + 1;
    await new Promise((resolve) => setTimeout(resolve, 6_000));
    expect(tries('quiet') - before).toBeLessThanOrEqual(most());
    await lock.release();
    const next = await waiting;
    expect(tries('quiet') - before).toBeLessThanOrEqual(most() + 3);
    await next.release();
  });

  it('if the listening connection is killed, a waiter still gets the lock', async () => {
    const [a, b] = [open(), open()];
    const lock = await a.acquire('k', { ttl: '60s' });
    const waiting = b.acquire('k');
    const pid = await listening();
    await postgres.query(`SELECT pg_terminate_backend(${String(pid)})`);
    await lock.release();
    await (await waiting).release();
  });
});
