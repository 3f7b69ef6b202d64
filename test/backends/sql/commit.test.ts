import { setTimeout as sleep } from 'node:timers/promises';
import { IS_MYSQL } from '../../support/servers/mariadb';
import type { Connection } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { prepareDeadlock, VICTIM } from './deadlock';
import { TRANSACTIONAL, TTL, useDatabase } from './support';

const SERVERS = [
  ...DATABASES.map((database) => ({ name: database.name, database, conf: [] as string[] })),
  // Like MySQL, MariaDB in Oracle mode rejects nestlock's compound statements, so the backend sends the statements one by one.
  ...(IS_MYSQL ? [] : [{ name: 'MariaDB in the mode of Oracle', database: DATABASES[1]!, conf: ['sql-mode=ORACLE'] }]),
];

describe.each(SERVERS)('$name', ({ database, conf }) => {
  const on = useDatabase(database, { conf });
  const isPostgres = database.name === 'PostgreSQL';
  const duplicate = "INSERT INTO counters VALUES ('once', 1)";

  describe.each(TRANSACTIONAL)('%s: a section', (strategy) => {
    const notCommitted = { name: expect.stringMatching(/^Lock(Transaction|Lost)Error$/) };
    const unknown = { name: 'LockTransactionError', outcome: 'unknown' };

    it('that succeeds is committed, and run resolves with its result', async () => {
      const locks = await on().service({ strategy });
      await expect(locks.run('k', async (lock) => (await on().write(lock, 'kept'), 'result'))).resolves.toBe('result');
      expect(await on().written()).toEqual(['kept']);
    });

    it('that fails is rolled back, and run rejects with its error', async () => {
      const locks = await on().service({ strategy });
      const run = locks.run('k', async (lock) => {
        await on().write(lock, 'lost');
        throw new RangeError('of the body');
      });
      await expect(run).rejects.toThrow(new RangeError('of the body'));
      expect(await on().written()).toEqual([]);
    });

    it.each(['drop', 'hold'] as const)(
      'whose commit gets no reply has the outcome "unknown", and run rejects (%s)',
      async (how) => {
        const proxy = await on().proxy();
        const locks = await on().service({ url: proxy.url, strategy, commandTimeout: '3s' }, { ttl: 3 * TTL });
        const run = locks.run('k', async (lock) => {
          await on().write(lock, 'kept');
          const before = new Map<Connection, number>();
          proxy.cut((each) => !before.set(each, each.sent.length)); // records how much each connection has sent, and cuts none
          proxy[how]('replies', (each) => each.sent.slice(before.get(each)).includes('COMMIT'));
        });
        await expect(run).rejects.toMatchObject(unknown);
        await proxy.restore();
        await on().untilNoTransactions();
        expect(await on().written()).toEqual(['kept']);
        await until('a lock', () => locks.run('k', () => true));
      },
    );

    it('whose connection breaks before the commit is rolled back, and run rejects', async () => {
      for (const end of ['drop', 'cut'] as const) {
        const proxy = await on().proxy();
        const locks = await on().service({ url: proxy.url, strategy, commandTimeout: '3s' }, { ttl: 3 * TTL });
        const run = locks.run('k', async (lock) => {
          await on().write(lock, 'lost');
          if (end === 'drop') proxy.drop('requests');
          else proxy.cut();
        });
        await expect(run).rejects.toMatchObject(notCommitted);
        await proxy.restore();
        await on().untilNoTransactions();
        expect(await on().written()).toEqual([]);
        await until('a lock', () => locks.run('k', () => true));
      }
    });

    // The lock's SQL client rejects a plain COMMIT or ROLLBACK. The leading empty SQL comment bypasses that check.
    it.each(['/**/ COMMIT', '/**/ ROLLBACK'])(
      'that ends its own transaction by %s makes run reject',
      async (statement) => {
        const locks = await on().service({ strategy });
        for (const more of [[], [`/**/ ${database.begin}`]]) {
          const run = locks.run('k', async (lock) => {
            await on().write(lock, 'before');
            for (const sql of [statement, ...more]) await database.through(lock, sql);
            // Gives the next transaction a different start time, which nestlock uses to distinguish PostgreSQL transactions.
            await sleep(5);
            await on().write(lock, 'after');
          });
          await expect(run).rejects.toMatchObject(unknown);
          await locks.run('k', () => undefined);
        }
        const before = statement === '/**/ COMMIT' ? ['before', 'before'] : [];
        // PostgreSQL autocommits the write of 'after' in the round that does not begin a new transaction after the COMMIT or ROLLBACK.
        expect(await on().written()).toEqual(isPostgres ? ['after', ...before] : before);
      },
    );

    if (isPostgres) {
      it('that violates a deferred constraint makes run reject with the error of the database', async () => {
        await on().query(
          'CREATE TABLE IF NOT EXISTS strict (number int UNIQUE DEFERRABLE INITIALLY DEFERRED)',
          'DELETE FROM strict',
        );
        const locks = await on().service({ strategy });
        const run = locks.run('k', async (lock) => {
          await on().write(lock, 'lost');
          await database.through(lock, 'INSERT INTO strict VALUES (1), (1)');
          return 'done';
        });
        await expect(run).rejects.toMatchObject({ code: '23505' });
        expect(await on().written()).toEqual([]);
        await locks.run('k', () => undefined);
      });

      it('that ignores an error of a statement is rolled back, and run rejects', async () => {
        await on().query(duplicate);
        const locks = await on().service({ strategy });
        const run = locks.run('k', async (lock) => {
          await on().write(lock, 'lost');
          await database.through(lock, duplicate).catch(() => undefined);
        });
        await expect(run).rejects.toMatchObject({ name: 'LockTransactionError', outcome: 'rolledBack' });
        const rescued = locks.run('k', async (lock) => {
          await database.through(lock, 'SAVEPOINT before');
          await database.through(lock, duplicate).catch(() => undefined);
          await database.through(lock, 'ROLLBACK TO SAVEPOINT before');
          await on().write(lock, 'kept');
        });
        await rescued;
        expect(await on().written()).toEqual(['kept']);
      });
    } else {
      it('that ignores an error of a statement loses only that statement', async () => {
        await on().query(duplicate);
        const locks = await on().service({ strategy });
        await locks.run('k', async (lock) => {
          await on().write(lock, 'kept');
          await expect(database.through(lock, duplicate)).rejects.toMatchObject({ errno: 1062 });
        });
        expect(await on().written()).toEqual(['kept']);
      });

      it('that ends its transaction by a hidden DDL statement makes run reject', async () => {
        const locks = await on().service({ strategy });
        const run = locks.run('k', async (lock) => {
          await on().write(lock, 'before');
          await database.through(lock, `/**/ CREATE TABLE made_inside_${strategy} (number int)`);
          await on().write(lock, 'after');
        });
        await expect(run).rejects.toMatchObject(unknown);
        expect(await on().written()).toEqual(['before']);
        await locks.run('k', () => undefined);
      });

      it('that ignores a deadlock is rolled back, and run rejects', async () => {
        const locks = await on().service({ strategy });
        let deadlock: unknown;
        const run = locks.run('k', async (lock) => {
          if (deadlock) return;
          const { ended } = await prepareDeadlock(on(), (sql) => database.through(lock, sql));
          await database.through(lock, VICTIM).catch((error: unknown) => (deadlock = error));
          await ended;
          await on().write(lock, 'after');
        });
        await expect(run).rejects.toMatchObject(unknown);
        expect(deadlock).toMatchObject({ errno: 1213 });
        expect(await on().written()).toEqual([]);
      });
    }
  });
});
