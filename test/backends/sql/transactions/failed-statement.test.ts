// Tests the claims of "When a statement fails" and "Limit idle transactions" in docs/guide/transactions.md.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../../../lib/core/lock-service';
import { IS_MYSQL } from '../../../support/servers/mariadb';
import { DATABASES } from '../databases';
import { prepareDeadlock, VICTIM } from '../deadlock';
import { openDataSource } from '../late-statements/support';
import { gate, insert, useDatabase } from '../support';
import { startApplication } from './application';

type Send = (sql: string) => Promise<unknown>;

const PAGE = readFileSync(join(__dirname, '../../../../docs/guide/transactions.md'), 'utf8');
const IDLE_SECTION = PAGE.slice(PAGE.indexOf('## Limit idle transactions'));

describe.each(DATABASES)("the application's transaction in $name", (database) => {
  const isPostgres = database.name === 'PostgreSQL';
  const on = useDatabase(database, { conf: isPostgres ? [] : ['innodb-rollback-on-timeout'] });
  let other: LockService;

  beforeEach(async () => {
    other = await on().service({ strategy: 'transaction' });
  });

  async function expectFree(key: string): Promise<void> {
    await expect(other.run(key, () => 'acquired')).resolves.toBe('acquired');
  }

  /** Each function lets a statement fail in a way that ends the transaction, and catches the error. */
  const faults = {
    async 'a duplicate key'(send: Send) {
      await expect(send("INSERT INTO counters VALUES ('n', 0), ('n', 0)")).rejects.toMatchObject({ code: '23505' });
    },
    async 'a deadlock'(send: Send) {
      const { ended } = await prepareDeadlock(on(), send);
      await expect(send(VICTIM)).rejects.toMatchObject({ errno: 1213 });
      await ended;
    },
    async 'a lock wait timeout'(send: Send) {
      const rival = await on().pool(1).connect();
      await rival.query(database.begin);
      await rival.query("INSERT INTO counters VALUES ('n', 0)");
      await send('SET innodb_lock_wait_timeout = 1');
      await expect(send("INSERT INTO counters VALUES ('n', 0)")).rejects.toMatchObject({ errno: 1205 });
      await rival.query('ROLLBACK');
      rival.release();
    },
    async 'error 1020'(send: Send) {
      await send('SET innodb_snapshot_isolation = ON');
      await on().query("INSERT INTO counters VALUES ('n', 0)");
      await expect(send('UPDATE counters SET number = 1')).rejects.toMatchObject({ errno: 1020 });
    },
  };
  type Fault = keyof typeof faults;
  const commonFaults: Fault[] = isPostgres ? ['a duplicate key'] : ['a deadlock', 'a lock wait timeout'];

  if (isPostgres) {
    it('a caught error releases the lock, while lock.held stays true', async () => {
      const { locks, query } = await startApplication(on(), database, 1);
      await locks.run('k', async (lock) => {
        await faults['a duplicate key'](query);
        await expectFree('k');
        expect(lock.held).toBe(true);
      });
    });

    it('after a caught error, the commit rolls back, and TypeORM reports a success', async () => {
      const source = await openDataSource(on());
      await source.transaction(async (tx) => {
        await other.acquireWithin(tx, 'k');
        await tx.query(insert('before'));
        await faults['a duplicate key']((sql) => tx.query(sql));
      });
      expect(await on().written()).toEqual([]);
    });
  } else {
    const allFaults: Fault[] = IS_MYSQL ? commonFaults : [...commonFaults, 'error 1020'];
    it.each(allFaults)('after %s, later writes commit, but the call rejects and can be repeated', async (fault) => {
      const { locks, query } = await startApplication(on(), database, 1);
      const running = locks.once(
        fault,
        async (lock) => {
          await query(insert('before'));
          await faults[fault](query);
          await expectFree(fault);
          expect(lock.held).toBe(true);

          await query(insert('after'));
          expect(await on().written()).toEqual(['after']);
        },
        { remember: '1h' },
      );
      await expect(running).rejects.toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'unknown', key: fault });

      const repeated = jest.fn();
      await locks.once(fault, repeated, { remember: '1h' });
      expect(repeated).toHaveBeenCalled();
    });
  }

  it('if one branch of Promise.all fails, another can commit without the lock', async () => {
    const { locks, transactions } = await startApplication(on(), database, 1);
    const rolledBack = gate();
    let writing!: Promise<unknown>;
    const running = locks.run('k', () => {
      const { query } = transactions.tx as { query: Send };
      writing = rolledBack.opened.then(() => query(insert('branch')));
      return Promise.all([query('SELECT * FROM missing'), writing]);
    });

    await expect(running).rejects.toThrow('missing');
    rolledBack.open();
    await writing;
    expect(await on().written()).toEqual(['branch']);
  });

  it.each(commonFaults)("the lock's own transaction commits nothing after %s", async (fault) => {
    const running = other.run('k', async (lock) => {
      await on().write(lock, 'before');
      await faults[fault]((sql) => database.through(lock, sql));
      await Promise.allSettled([on().write(lock, 'after')]);
    });
    await expect(running).rejects.toMatchObject({ code: expect.stringMatching(/^LOCK_(TRANSACTION|LOST)$/) });
    expect(await on().written()).toEqual([]);
  });

  /** The manual's statement, with a limit of one second. */
  const idleLimit = new RegExp(`\\| ${database.name} +\\| \`(.+)\``).exec(IDLE_SECTION)![1]!.replace('30', '1');

  it.each([false, true])('a partition keeps the lock until the session ends (idle limit: %p)', async (hasLimit) => {
    const proxy = await on().proxy();
    const pool = on().pool(1, proxy.url);
    (pool.pool as NodeJS.EventEmitter).on('connect', (client: NodeJS.EventEmitter) => client.on('error', () => {}));
    const connection = await pool.connect();
    await connection.query(database.begin);
    await other.acquireWithin(connection.query, 'k');
    if (hasLimit) await connection.query(idleLimit);
    proxy.drop('both');

    if (!hasLimit) {
      await sleep(1_500);
      expect(await other.tryAcquire('k')).toBeNull();
      await proxy.close();
    }
    await expectFree('k');
    await proxy.close();
    await expect(connection.query('COMMIT')).rejects.toThrow();
    connection.release();
  });

  if (isPostgres) {
    const listener = /`(pool\.on\(.+?)`/.exec(IDLE_SECTION)![1]!;
    const transactions = {
      pg: `pool.connect().then((client) => client.query('BEGIN').then(() => client.query(limit)))`,
      Drizzle: `require('drizzle-orm/node-postgres').drizzle(pool).transaction((tx) => tx.execute(limit).then(idle))`,
      Kysely: `import('kysely').then(({ Kysely, PostgresDialect, sql }) =>
        new Kysely({ dialect: new PostgresDialect({ pool }) })
          .transaction()
          .execute((tx) => sql.raw(limit).execute(tx).then(idle)))`,
    };

    it.each(Object.entries(transactions))('%s survives the idle limit only with the listener', async (_, begin) => {
      const runProgram = async (setup: string) => {
        const program = `
          const [connectionString, limit] = process.argv.slice(1);
          const pool = new (require('pg').Pool)({ connectionString }).on('error', () => {});
          const idle = () => new Promise(() => {});
          ${setup};
          ${begin};
        `;
        const child = spawn(process.execPath, ['-e', program, on().server.url, idleLimit], { cwd: __dirname });
        const [errors] = await Promise.all([text(child.stderr), once(child, 'exit')]);
        return { code: child.exitCode, errors };
      };

      expect(await Promise.all([runProgram(''), runProgram(listener)])).toEqual([
        { code: 1, errors: expect.stringContaining('idle-in-transaction timeout') },
        { code: 0, errors: '' },
      ]);
    });
  } else {
    it('the idle limit stays on the pooled connection', async () => {
      const { requiresNew, query } = await startApplication(on(), database, 1);
      const variable = idleLimit.split(' ')[1]!;
      await requiresNew(() => query(`SET ${variable} = 300`));
      expect(await requiresNew(() => query(`SELECT @@${variable} AS seconds`))).toEqual([{ seconds: 300 }]);
    });
  }
});
