import type { PoolConnection } from 'mysql2/promise';
import type { Lock } from '../../../../lib/core/lock';
import { DATABASES } from '../databases';
import { gate, insert, TRANSACTIONAL, useDatabase } from '../support';
import { afterMicrotasks, FAILURE, LONG_TTL, NOT_SENT, outcomeOf, runSection, sendLate, settled } from './support';

const ERROR = expect.objectContaining({ message: expect.any(String) });

describe.each(DATABASES)('when a critical section throws in $name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  const service = () => on().service({ strategy: 'transaction', maxConnections: 1 }, LONG_TTL);
  let late: Promise<unknown>;

  async function stored(): Promise<string[]> {
    await on().untilNoTransactions();
    return on().written();
  }

  describe.each(TRANSACTIONAL)('%s', (strategy) => {
    it('a statement that an ORM is about to send is not refused, and is rolled back', async () => {
      const locks = await on().service({ strategy }, LONG_TTL);
      await runSection(locks, 'throws', (lock) => {
        late = sendLate(database, lock, insert('early'));
      });

      // On a slow machine, the rollback may cancel the statement.
      expect(await late).not.toMatchObject([NOT_SENT]);
      expect(await stored()).toEqual([]);
    });

    it('a statement that arrives during the ROLLBACK is rejected', async () => {
      const rollingBack = gate();
      let isArmed = false;
      const rewrite = (request: Buffer): Buffer => {
        if (isArmed && request.includes('ROLLBACK')) rollingBack.open();
        return request;
      };
      const proxy = await on().proxy({ rewrite });
      const locks = await on().service({ url: proxy.url, strategy, maxConnections: 1 }, LONG_TTL);

      await runSection(locks, 'throws', (lock) => {
        const client = database.clientOf(lock);
        isArmed = true;
        late = outcomeOf(rollingBack.opened.then(() => client.query(insert('late'))));
      });
      await locks.run('k', (lock) => on().write(lock, 'next'));

      expect(await settled(late)).toMatchObject(NOT_SENT);
      expect(await stored()).toEqual(['next']);
    });
  });

  it('a short statement can end, and its connection passes to the next lock', async () => {
    const locks = await service();
    const outcomes: unknown[] = [];

    // A slow machine may exceed the time for which the rollback waits, so one of several attempts must succeed.
    for (let i = 0; i < 10; i++) {
      let first: unknown;
      let next: Promise<unknown> | undefined;
      await runSection(locks, 'throws', async (lock) => {
        next = locks.run('other', (other) => on().connectionOf(other));
        first = await on().connectionOf(lock);
        late = outcomeOf(database.through(lock, database.sleep(0.02)));
      });
      outcomes.push({ statement: await late, isReused: (await next) === first });
    }
    expect(outcomes).toContainEqual({ statement: 'ok', isReused: true });
  });

  it('a slow statement is cancelled, without a wait for "commandTimeout"', async () => {
    const locks = await on().service({ strategy: 'transaction', commandTimeout: '10m' }, LONG_TTL);
    const running = locks.run('k', (lock) => {
      late = outcomeOf(database.through(lock, database.sleep(600)));
      throw FAILURE;
    });

    expect(await settled(outcomeOf(running))).toBe(FAILURE);
    await settled(late);
    await locks.run('k', (lock) => on().write(lock, 'next'));
    expect(await stored()).toEqual(['next']);
  });

  const methods = isPostgres ? ['query'] : ['query', 'execute', 'prepare'];
  it.each(methods)('a loop of %s() rejects', async (method) => {
    const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
    const senderOf = async (lock: Lock, sql: string): Promise<() => Promise<unknown>> => {
      const client = database.clientOf(lock) as PoolConnection;
      if (method !== 'prepare') return () => client[method as 'query'](sql);
      const statement = await client.prepare(sql);
      return () => statement.execute([]);
    };
    const repeat = async (send: () => Promise<unknown>): Promise<never> => {
      for (;;) await send();
    };

    // Either the server or nestlock closes the socket first, so repeat the test. This also exceeds the pool's size.
    for (let i = 0; i < 20; i++) {
      await runSection(locks, 'throws', async (lock) => {
        const send = await senderOf(lock, i % 2 === 0 ? insert('loop') : database.sleep(1));
        late = outcomeOf(repeat(send));
      });
      expect(await settled(late)).toEqual(ERROR);
    }
    expect(await stored()).toEqual([]);
  });

  if (!isPostgres) {
    it.each(['before', 'after'])('a setting that a branch has changed %s the throw does not leak', async (moment) => {
      const locks = await service();
      const off = 'SET foreign_key_checks = 0';
      const reset = 'SET foreign_key_checks = 1';
      await runSection(locks, 'throws', async (lock) => {
        const client = database.clientOf(lock);
        if (moment === 'before') await client.query(off);
        const changed = moment === 'before' ? afterMicrotasks() : sendLate(database, lock, off, database.sleep(0.05));
        late = outcomeOf(changed.then(() => client.query(reset)));
      });
      await late;

      const rows = await locks.run('k', (lock) => database.through(lock, 'SELECT @@foreign_key_checks AS checks'));
      expect(rows).toEqual([{ checks: 1 }]);
    });
  }
});
