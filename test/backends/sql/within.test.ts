import { setTimeout as sleep } from 'node:timers/promises';
import { DataSource } from 'typeorm';
import { LockService } from '../../../lib/core/lock-service';
import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import { DATABASES, type UserConnection, type UserPool } from './databases';
import { until } from '../../support/servers/until';
import { transactionOn, useDatabase } from './support';

describe.each(DATABASES)('acquireWithin in $name', (database) => {
  const at = useDatabase(database);

  /** Runs `work` in an application transaction, and commits or rolls back as an ORM does. */
  async function transaction<T>(
    work: (run: UserConnection['query'], connection: UserConnection) => Promise<T>,
    { pool = at().pool(1), begin = database.begin }: { pool?: UserPool; begin?: string } = {},
  ): Promise<T> {
    const connection = await pool.connect();
    return transactionOn(connection, begin, () => work((sql) => connection.query(sql), connection));
  }

  const typeOrm = (): Promise<DataSource> =>
    new DataSource({ type: database.name === 'PostgreSQL' ? 'postgres' : 'mysql', url: at().server.url }).initialize();

  const transactional = () => at().service({ strategy: 'transaction' });

  it('holds the lock until the transaction ends, against run() and other transactions', async () => {
    const locks = await transactional();
    for (const fails of [false, true]) {
      const order: string[] = [];
      const others: Promise<unknown>[] = [];
      const held = transaction(async (run) => {
        await locks.acquireWithin(run, 'k');
        expect(await locks.tryAcquire('k')).toBeNull();
        others.push(locks.run('k', () => void order.push('run')));
        others.push(transaction(async (other) => (await locks.acquireWithin(other, 'k'), order.push('transaction'))));
        await at().waiting(2);
        order.push('end');
        if (fails) throw new Error('mine');
      });
      await (fails ? expect(held).rejects.toThrow('mine') : held);
      await Promise.all(others);
      expect(order[0]).toBe('end');
      expect(order).toHaveLength(3);
    }
  });

  it('waits for run(), and its token lies between those before and after it', async () => {
    const locks = await transactional();
    const tokens: bigint[] = [];
    let other!: Promise<unknown>;
    await locks.run('k', async ({ fencingToken }) => {
      tokens.push(fencingToken);
      other = transaction(async (run) => tokens.push((await locks.acquireWithin(run, 'k')).fencingToken));
      await at().waiting();
    });
    await other;
    await locks.run('k', ({ fencingToken }) => tokens.push(fencingToken));
    expect(tokens[1]).toBeGreaterThan(tokens[0]!);
    expect(tokens[2]).toBeGreaterThan(tokens[1]!);
  });

  it('leaves the transaction usable after a timeout or an abort', async () => {
    const locks = await transactional();
    const holder = await locks.acquire('k');
    await transaction(async (run) => {
      await run("INSERT INTO writes VALUES ('before')");
      for (const waitTimeout of [0, 50]) {
        await expect(locks.acquireWithin(run, ['a', 'k'], { waitTimeout })).rejects.toMatchObject({
          code: 'LOCK_TIMEOUT',
          key: 'a',
        });
      }
      const ending = new AbortController();
      const waiting = locks.acquireWithin(run, 'k', { signal: ending.signal });
      await at().waiting();
      ending.abort(new Error('no longer'));
      await expect(waiting).rejects.toThrow('no longer');
      await run("INSERT INTO writes VALUES ('after')");
      await locks.acquireWithin(run, 'k, the next row');
    });
    await holder.release();
    expect(await at().written()).toEqual(['after', 'before']);
  });

  it('rejects if the signal aborts before the wait in the database begins', async () => {
    const locks = await transactional();
    const holder = await locks.acquire('k');
    await transaction(async (run) => {
      const ending = new AbortController();
      const waiting = locks.acquireWithin(run, 'k', { signal: ending.signal });
      for (let i = 0; i < 100; i++) await Promise.resolve(); // until the call is looking up the row
      ending.abort(new Error('at once'));
      await expect(waiting).rejects.toThrow('at once');
    });
    await holder.release();
  });

  it('gives each of several calls at the same time its own answer', async () => {
    const locks = await transactional();
    const keys = ['held', 'a', 'b'];
    for (const key of keys) await locks.run(key, () => undefined);
    const holder = await locks.acquire('held');
    for (let i = 0; i < 10; i++) {
      const calls = await transaction((_, connection) =>
        Promise.allSettled(keys.map((key) => locks.acquireWithin(connection, key, { waitTimeout: 0 }))),
      );
      expect(calls.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
    }
    await holder.release();
  });

  it('does not wait for the lock of another key', async () => {
    const locks = await transactional();
    const holder = await locks.acquire('other');
    await transaction((run) => locks.acquireWithin(run, ['a', 'b', 'c', 'd', 'x', 'y', 'z'], { waitTimeout: 5_000 }));
    await holder.release();
  });

  it('rejects when the application shuts down, and leaves the transaction usable', async () => {
    const [locks, others] = [await transactional(), await transactional()];
    const holder = await others.acquire('k');
    await transaction(async (run) => {
      const refusal = locks.acquireWithin(run, 'k').catch((error: unknown) => error);
      await at().waiting();
      await locks.close();
      expect(await refusal).toMatchObject({ code: 'LOCK_NOT_READY' });
      await run("INSERT INTO writes VALUES ('after')");
    });
    await holder.release();
    expect(await at().written()).toEqual(['after']);
  });

  it('takes several keys in any order without a deadlock', async () => {
    const locks = await transactional();
    const pool = at().pool(10);
    const tokens: bigint[] = [];
    const racers = Array.from({ length: 30 }, (_, i) =>
      transaction(
        async (run) => {
          const keys = ['a', 'b', 'c'].slice(i % 2);
          tokens.push((await locks.acquireWithin(run, i % 3 ? keys : keys.reverse())).fencingToken);
        },
        { pool },
      ),
    );
    await Promise.all(racers);
    expect(tokens).toEqual([...tokens].sort((a, b) => (a < b ? -1 : 1)));
  });

  it('rejects with LockConflictError if two transactions wait for each other', async () => {
    const locks = await transactional();
    let holding = 0;
    const both = [
      ['a', 'b'],
      ['b', 'a'],
    ].map((keys) =>
      transaction(async (run) => {
        await locks.acquireWithin(run, keys[0]!);
        holding++;
        await until('two that hold a lock each', () => holding === 2);
        await locks.acquireWithin(run, keys[1]!);
        await run(`INSERT INTO writes VALUES ('${keys.join('')}')`);
      }),
    );
    const results = await Promise.allSettled(both);
    const failed = results.filter((result) => result.status === 'rejected');
    expect(failed).toMatchObject([{ reason: { code: 'LOCK_CONFLICT', status: 409 } }]);
    expect(await at().written()).toHaveLength(1);
  });

  it('frees the lock at once when the connection of the transaction is killed', async () => {
    const locks = await transactional();
    const orm = await typeOrm();
    const runner = orm.createQueryRunner();
    await runner.startTransaction();
    await locks.acquireWithin(runner, 'k');
    const [{ id }] = await runner.query(database.connectionIdQuery);
    const next = locks.run('k', () => 'next');
    await at().waiting();
    await at().kill(id);
    expect(await next).toBe('next');
    await runner.release();
    await orm.destroy();
  });

  it('needs no connection of the pool that the transaction uses', async () => {
    const pool = at().pool(1);
    const locks = await at().service({ strategy: 'transaction', pool: pool.pool });
    await transaction((run) => locks.acquireWithin(run, 'k'), { pool });
  });

  it('accepts the manager and the query runner of TypeORM, but not those without a transaction', async () => {
    const locks = await transactional();
    const orm = await typeOrm();
    try {
      await orm.transaction(async (tx) => {
        await locks.acquireWithin(tx, 'manager');
        await locks.acquireWithin(tx.queryRunner, 'runner');
        for (const key of ['manager', 'runner']) expect(await locks.tryAcquire(key)).toBeNull();
      });
      await expect(locks.acquireWithin(orm.manager, 'k')).rejects.toThrow(
        /open transaction.*pass the object that the callback/,
      );
    } finally {
      await orm.destroy();
    }
  });

  it('refuses objects that cannot hold the lock, and says what it expects', async () => {
    const locks = await transactional();
    const none = (sql: string) => at().query(sql);
    await expect(locks.acquireWithin({}, 'k')).rejects.toThrow(/a transaction of TypeORM, Prisma.*got/);
    await expect(locks.acquireWithin(undefined, 'k')).rejects.toThrow(/got undefined/);
    await expect(locks.acquireWithin(none, 'k')).rejects.toThrow(/an open transaction/);
    await expect(locks.run('k', () => transaction((run) => locks.acquireWithin(run, 'k')))).rejects.toMatchObject({
      code: 'LOCK_REENTRY',
    });
    for (const other of [await at().service(), new LockService({ backend: memoryBackend() })])
      await expect(transaction((run) => other.acquireWithin(run, 'k'))).rejects.toThrow(/strategy 'transaction'/);
  });

  it('refuses a transaction that has read before the row of the lock was there', async () => {
    const locks = await transactional();
    const late = transaction(
      async (run) => {
        await run('SELECT * FROM writes');
        await locks.run('new', (lock) => at().write(lock, 'unseen'));
        await locks.acquireWithin(run, 'new');
      },
      {
        begin:
          database.name === 'PostgreSQL'
            ? 'BEGIN ISOLATION LEVEL REPEATABLE READ'
            : 'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION',
      },
    );
    await expect(late).rejects.toMatchObject({ code: expect.stringMatching(/^LOCK_(CONFLICT|CONFIG)$/) });
  });

  it('never lets a transaction read old data under the lock', async () => {
    const locks = await transactional();
    await at().query("INSERT INTO counters VALUES ('n', 0)");
    const levels = ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'];
    const begin = (level: string): string =>
      database.name === 'PostgreSQL'
        ? `BEGIN ISOLATION LEVEL ${level}`
        : `SET TRANSACTION ISOLATION LEVEL ${level}; START TRANSACTION`;
    const increment = async (run: UserConnection['query']): Promise<void> => {
      const [{ number }] = (await run("SELECT number FROM counters WHERE name = 'n'")) as [{ number: number }];
      await run(`UPDATE counters SET number = ${number + 1} WHERE name = 'n'`);
    };
    let done = 0;
    for (const level of levels) {
      for (const readsFirst of [false, true]) {
        const attempt = async (): Promise<void> =>
          transaction(
            async (run) => {
              if (readsFirst) await run('SELECT * FROM writes');
              await sleep(5);
              await locks.acquireWithin(run, 'n');
              await increment(run);
            },
            { begin: begin(level) },
          );
        const results = await Promise.allSettled(Array.from({ length: 8 }, attempt));
        for (const result of results) {
          if (result.status === 'fulfilled') done++;
          else expect(result.reason).toMatchObject({ code: expect.stringMatching(/^LOCK_(CONFLICT|CONFIG)$/) });
        }
        if (level === 'READ COMMITTED') expect(done).toBe(readsFirst ? 16 : 8);
      }
    }
    expect(await at().query('SELECT number FROM counters')).toEqual([{ number: done }]);
  });
});

describe.each(DATABASES)('acquireWithin in $name, with a transaction on another server', (database) => {
  const [at, elsewhere] = [useDatabase(database), useDatabase(database)];

  it('rejects, even if that server has a row for the lock', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const others = await elsewhere().service({ strategy: 'transaction' });
    const connection = await elsewhere().pool(1).connect();
    for (const prepare of [() => undefined, () => others.run('k', () => undefined)]) {
      await prepare();
      await connection.query(database.begin);
      await expect(locks.acquireWithin(connection, 'k')).rejects.toThrow(/does not find the row of the lock/);
      await connection.query('ROLLBACK');
    }
    connection.release();
  });
});

describe('acquireWithin in PostgreSQL', () => {
  const at = useDatabase(DATABASES[0]!);

  it('rejects after waitTimeout when the user of the locks cannot see the transaction', async () => {
    await at().query("CREATE USER locks PASSWORD 'locks'", 'GRANT CREATE ON DATABASE postgres TO locks');
    const url = at().server.url.replace(/\/\/.*@/, '//locks:locks@');
    const locks = await at().service({ strategy: 'transaction', url });
    const holder = await locks.acquire('k');
    const connection = await at().pool(1).connect();
    await connection.query('BEGIN');
    const waiting = locks.acquireWithin(connection, 'k', { waitTimeout: 500 });
    await expect(waiting).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    await connection.query('COMMIT');
    connection.release();
    await holder.release();
  });
});

describe('acquireWithin in MariaDB', () => {
  const at = useDatabase(DATABASES[1]!, { conf: ['innodb_rollback_on_timeout=ON', 'innodb_lock_wait_timeout=1'] });

  it('rejects with LockConflictError when the server has rolled the transaction back after a wait', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const holder = await locks.acquire('k');
    const connection = await at().pool(1).connect();
    await connection.query('START TRANSACTION');
    await expect(locks.acquireWithin(connection, 'k')).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
    connection.release();
    await holder.release();
  });

  it('draws a greater token than an earlier holder that has rolled back', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const [first, second] = await Promise.all([at().pool(1).connect(), at().pool(1).connect()]);
    let next!: ReturnType<LockService['acquireWithin']>;
    let locked = 0;
    const query = async (sql: string): Promise<unknown> => {
      if (sql.includes('FOR UPDATE') && ++locked === 2) {
        next = locks.acquireWithin(second, 'a');
        await at().waiting();
      }
      return first.query(sql);
    };
    for (const { query: send } of [first, second]) await send('START TRANSACTION');
    const { fencingToken } = await locks.acquireWithin(query, ['a', 'b']);
    await first.query('ROLLBACK');
    expect((await next).fencingToken).toBeGreaterThan(fencingToken);
    await second.query('ROLLBACK');
    for (const { release } of [first, second]) release();
  });
});
