import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Connection } from 'mysql2';
import type { PoolConnection } from 'mysql2/promise';
import { type PoolClient, Query } from 'pg';
import { EntitySchema } from 'typeorm';
import { managerOf } from '../../../../lib/backends/sql/transaction/manager-of';
import { transactionGrantOf } from '../../../../lib/backends/sql/transaction/transaction-of';
import type { Lock } from '../../../../lib/core/lock';
import { DATABASES } from '../databases';
import { prepareDeadlock, VICTIM } from '../deadlock';
import { gate, increment, insert, TRANSACTIONAL, useDatabase } from '../support';
import { afterMicrotasks, LONG_TTL, NOT_SENT, openDataSource, outcomeOf, sendLate, settled } from './support';

type Send = (sql: string) => Promise<unknown>;

const id = { type: Number, primary: true, generated: true } as const;
const Invoice = new EntitySchema<any>({
  name: 'invoice',
  columns: { id, customer: { type: String } },
  relations: { items: { type: 'one-to-many', target: 'item', inverseSide: 'invoice', cascade: true } },
});
const Item = new EntitySchema<any>({
  name: 'item',
  columns: { id, amount: { type: Number } },
  relations: { invoice: { type: 'many-to-one', target: 'invoice', lazy: true } },
});

describe.each(DATABASES)('when a critical section returns in $name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  const service = (strategy: (typeof TRANSACTIONAL)[number] = 'transaction') =>
    on().service({ strategy, maxConnections: 1 }, LONG_TTL);
  let late: Promise<unknown>;

  function callbackClientOf(lock: Lock): Connection {
    const client: unknown = database.clientOf(lock);
    return (isPostgres ? client : (client as PoolConnection).connection) as Connection;
  }

  /** The ways in which the drivers report the end of a statement. */
  const senders: Record<string, (lock: Lock) => Send> = {
    promises(lock) {
      const client = database.clientOf(lock);
      return (sql) => client.query(sql);
    },
    callbacks(lock) {
      const client = callbackClientOf(lock);
      return (sql) =>
        new Promise((resolve, reject) => client.query(sql, (error) => (error ? reject(error) : resolve(undefined))));
    },
    events(lock) {
      const client: unknown = callbackClientOf(lock);
      return (sql) =>
        once(isPostgres ? (client as PoolClient).query(new Query(sql)) : (client as Connection).query(sql), 'end');
    },
    ...(!isPostgres && {
      'statement objects'(lock) {
        const client = database.clientOf(lock) as PoolConnection;
        return async (sql) => {
          const statement = await client.prepare(sql);
          return statement.execute([]);
        };
      },
    }),
  };

  async function transfer(send: Send): Promise<void> {
    await afterMicrotasks();
    await send(insert('debit'));
    await send(database.sleep(0.05));
    await send(insert('credit'));
  }

  describe.each(TRANSACTIONAL)('%s', (strategy) => {
    it.each(Object.keys(senders))('the commit includes an unawaited operation that uses %s', async (name) => {
      const locks = await service(strategy);
      await locks.run('k', (lock) => {
        late = outcomeOf(transfer(senders[name]!(lock)));
      });

      expect(await on().written()).toEqual(['credit', 'debit']);
      expect(await late).toBe('ok');
    });

    it('a statement that arrives during the COMMIT is rejected', async () => {
      const committing = gate();
      let isArmed = false;
      const rewrite = (request: Buffer): Buffer => {
        if (isArmed && /COMMIT|RELEASE SAVEPOINT/.test(request.toString())) committing.open();
        return request;
      };
      const proxy = await on().proxy({ rewrite });
      const locks = await on().service({ url: proxy.url, strategy }, LONG_TTL);

      await locks.run('k', async (lock) => {
        const client = database.clientOf(lock);
        await client.query(insert('awaited'));
        isArmed = true;
        late = outcomeOf(committing.opened.then(() => client.query(insert('late'))));
      });

      expect(await late).toMatchObject(NOT_SENT);
      expect(await on().written()).toEqual(['awaited']);
    });
  });

  it('the commit waits for promises and callbacks without the undocumented members of the driver', async () => {
    const locks = await service();
    const { connection } = await locks.run('k', (lock) => transactionGrantOf(lock, 'this test'));
    const isBusy = jest.spyOn(Object.getPrototypeOf(connection), 'isBusy', 'get').mockReturnValue(undefined);

    try {
      for (const name of ['promises', 'callbacks']) {
        await locks.run('k', (lock) => {
          late = outcomeOf(transfer(senders[name]!(lock)));
        });
        expect(await late).toBe('ok');
      }
    } finally {
      isBusy.mockRestore();
    }
  });

  it.each([['k'], ['j', 'k']])('an unawaited operation can ask for the transaction again (%s)', async (...keys) => {
    const locks = await service();
    const clients = [
      (lock: Lock) => database.clientOf(lock),
      () => database.clientOf(locks.current()!),
      () => database.clientOf(locks.current('k')!),
    ];

    for (const clientOf of clients) {
      await locks.run(keys, (lock) => {
        late = outcomeOf(sendTwice((sql) => clientOf(lock).query(sql)));
      });
      expect(await late).toBe('ok');
    }
    expect(await on().written()).toHaveLength(2 * clients.length);

    async function sendTwice(send: Send): Promise<void> {
      await send(insert('first'));
      await send(insert('second'));
    }
  });

  it('an operation that a reentrant call has started can call current() again', async () => {
    const locks = await service();
    const sendTwice = async (): Promise<void> => {
      await on().write(locks.current()!, 'first');
      await on().write(locks.current()!, 'second');
    };
    const start = (): void => {
      late = outcomeOf(sendTwice());
    };

    await locks.run('k', () => locks.run('k', start, { reentrant: true }));
    expect(await on().written()).toEqual(['first', 'second']);
  });

  it.each(['BEGIN', 'TypeORM'])('the commit waits for a nested transaction of %s that pauses', async (kind) => {
    const source = await openDataSource(on());
    const locks = await service();
    const transferSlowly = async (send: Send): Promise<void> => {
      await send(insert('debit'));
      await sleep(50);
      await send(insert('credit'));
    };
    const nested = async (lock: Lock): Promise<void> => {
      if (kind === 'TypeORM')
        return managerOf(lock, source).transaction((tx) => transferSlowly((sql) => tx.query(sql)));

      const send = senders['promises']!(lock);
      await send('BEGIN');
      await transferSlowly(send);
      await send('COMMIT');
    };

    await locks.run('k', (lock) => {
      late = outcomeOf(nested(lock));
    });
    expect(await on().written()).toEqual(['credit', 'debit']);
    expect(await late).toBe('ok');
  });

  it('current() finds no lock without an unawaited statement, and after the commit', async () => {
    const locks = await service();
    const committed = gate();
    await locks.run('k', async (lock) => {
      await on().write(lock, 'awaited');
      late = afterMicrotasks().then(() => locks.current());
    });
    expect(await late).toBeUndefined();

    await locks.run('k', (lock) => {
      void on().write(lock, 'unawaited');
      late = committed.opened.then(() => locks.current());
    });
    committed.open();
    expect(await late).toBeUndefined();
  });

  it('the lock excludes other callers until an unawaited statement has ended', async () => {
    await on().query("INSERT INTO counters VALUES ('blocked', 0)");
    const blocker = await on().pool(1).connect();
    await blocker.query(database.begin);
    await blocker.query(increment('blocked'));

    const [locks, other] = [await service(), await service()];
    const running = locks.run('k', (lock) => {
      late = sendLate(database, lock, increment('blocked'), insert('behind'));
    });
    await on().blocked(/UPDATE counters/);
    const rival = await other.tryAcquire('k');
    await rival?.release();
    const closing = locks.close();
    await blocker.query('ROLLBACK');
    blocker.release();

    await Promise.all([running, closing]);
    expect(rival).toBeNull();
    expect(await late).toEqual(['ok', 'ok']);
    expect(await on().written()).toEqual(['behind']);
  });

  it.each([
    ['a loop', 'SELECT 1'],
    ['a slow statement', database.sleep(600)],
  ])('%s that outlasts the ttl causes a rollback', async (_, sql) => {
    const locks = await on().service({ strategy: 'transaction', commandTimeout: '10m' });
    const repeat = async (send: Send): Promise<never> => {
      for (;;) await send(sql);
    };
    const section = async (lock: Lock): Promise<void> => {
      await on().write(lock, 'awaited');
      late = outcomeOf(repeat(senders['promises']!(lock)));
    };

    const outcome = await settled(outcomeOf(locks.run('k', section, { ttl: '5s' })));
    const message = expect.stringContaining('still running 5000 ms after it had returned');
    expect(outcome).toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'rolledBack', key: 'k', message });
    expect(await settled(late)).not.toBe('ok');

    await locks.run('k', (lock) => on().write(lock, 'next'));
    expect(await on().written()).toEqual(['next']);
  });

  it('a loop that watches lock.held ends, and the call succeeds', async () => {
    const locks = await service();
    const poll = async (lock: Lock, send: Send): Promise<void> => {
      while (lock.held) await send('SELECT 1');
    };
    const running = locks.run('k', (lock) => {
      late = outcomeOf(poll(lock, senders['promises']!(lock)));
    });
    expect(await settled(outcomeOf(running))).toBe('ok');
    expect(await late).toBe('ok');
  });

  it('the call rejects if the connection is cut during an unawaited statement', async () => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, strategy: 'transaction' }, LONG_TTL);
    const running = locks.run('k', (lock) => {
      late = sendLate(database, lock, insert('a')).then(() => {
        const sleeping = outcomeOf(database.through(lock, database.sleep(1)));
        proxy.cut(() => true);
        return sleeping;
      });
    });

    await expect(running).rejects.toMatchObject({ code: expect.stringMatching(/^LOCK_(LOST|TRANSACTION)$/) });
    expect(await settled(late)).not.toBe('ok');
    await on().untilNoTransactions();
    expect(await on().written()).toEqual([]);
  });

  it('the call rejects if an unawaited statement ends the transaction', async () => {
    const locks = await service();
    let rival: { ended: Promise<void> } | undefined;
    const running = locks.run('k', async (lock) => {
      await on().write(lock, 'awaited');
      if (!isPostgres) rival = await prepareDeadlock(on(), (sql) => database.through(lock, sql));
      late = sendLate(database, lock, isPostgres ? 'SELECT * FROM missing' : VICTIM, insert('late'));
    });

    await expect(running).rejects.toMatchObject({ code: 'LOCK_TRANSACTION' });
    await Promise.all([rival?.ended, late]);
    expect(await on().written()).toEqual([]);
  });

  it('an unawaited write is stored only once if the strategy "optimistic" repeats the critical section', async () => {
    const locks = await service('optimistic');
    const writes: Promise<unknown>[] = [];
    await locks.run('k', async (lock) => {
      if (writes.length === 0) await on().query('UPDATE nestlock SET version = version + 1');
      writes.push(sendLate(database, lock, insert(`attempt ${writes.length + 1}`)));
    });

    expect(await Promise.all(writes)).toEqual([['ok'], ['ok']]);
    expect(await on().written()).toEqual(['attempt 2']);
  });

  it('an unawaited write is stored only for the run of once() that succeeds', async () => {
    const locks = await service();
    for (const run of ['failed', 'succeeded', 'skipped']) {
      const work = (lock: Lock): void => {
        late = sendLate(database, lock, insert(run));
        if (run === 'failed') throw new RangeError('invalid');
      };
      await outcomeOf(locks.once('once', work, { remember: '1h' }));
      await late;
    }
    expect(await on().written()).toEqual(['succeeded']);
  });

  it('an error that the driver throws for its arguments does not delay the commit', async () => {
    const locks = await service();
    const running = locks.run('k', (lock) => {
      expect(() => callbackClientOf(lock).query(null as never, () => undefined)).toThrow('null');
    });
    expect(await settled(outcomeOf(running))).toBe('ok');
  });

  it("TypeORM's unawaited save() is stored whole, and its entities load lazy relations afterwards", async () => {
    const source = await openDataSource(on(), [Invoice, Item]);
    const locks = await service();
    await locks.run('k', (lock) => {
      const invoice = { customer: 'Ann', items: [{ amount: 1 }, { amount: 2 }] };
      late = outcomeOf(managerOf(lock, source).save(Invoice, invoice));
    });
    expect(await source.manager.count(Item)).toBe(2);
    expect(await late).toBe('ok');

    const item = await locks.run('k', (lock) => managerOf(lock, source).findOneByOrFail(Item, { amount: 1 }));
    expect(await item.invoice).toMatchObject({ customer: 'Ann' });
  });

  it('the manager of TypeORM writes nothing after the commit', async () => {
    const source = await openDataSource(on(), [Invoice, Item]);
    const locks = await service();
    const manager = await locks.run('k', (lock) => managerOf(lock, source));

    await expect(manager.query(insert('late'))).rejects.toThrow('already released');
    await expect(manager.insert(Invoice, { customer: 'late' })).rejects.toThrow('already released');
    await expect(manager.save(Invoice, { customer: 'late' })).rejects.toThrow('already released');
    expect(await on().written()).toEqual([]);
    expect(await source.manager.countBy(Invoice, { customer: 'late' })).toBe(0);
  });

  if (isPostgres) {
    it('an unawaited write is rolled back if the server refuses the COMMIT', async () => {
      await on().query('CREATE TABLE strict (number int UNIQUE DEFERRABLE INITIALLY DEFERRED)');
      const locks = await service();
      const running = locks.run('k', (lock) => {
        late = sendLate(database, lock, 'INSERT INTO strict VALUES (1), (1)', insert('late'));
      });

      await expect(running).rejects.toMatchObject({ code: '23505' });
      expect(await late).toEqual(['ok', 'ok']);
      expect(await on().written()).toEqual([]);
    });

    it.each(['promises', 'callbacks'])('the commit does not wait for a failed BEGIN that uses %s', async (name) => {
      const locks = await service();
      const running = locks.run('k', async (lock) => {
        const send = senders[name]!(lock);
        await outcomeOf(send('SELECT * FROM missing'));
        await outcomeOf(send('BEGIN'));
      });

      const message = expect.stringContaining('a statement failed and its error was caught');
      expect(await settled(outcomeOf(running))).toMatchObject({ outcome: 'rolledBack', message });
    });

    it("a stream that hides its SQL cannot run in the next lock's transaction", async () => {
      const locks = await service();
      const client = await locks.run('k', (lock) => database.clientOf(lock) as PoolClient);
      const stream = { submit: jest.fn(() => new Error('sent')), handleError: jest.fn() };

      expect(() => client.query(stream)).toThrow('This statement was not sent');
      expect(stream.submit).not.toHaveBeenCalled();
    });
  } else {
    it("a statement object of prepare() cannot write in the next lock's transaction", async () => {
      const locks = await service();
      const statement = await locks.run('k', (lock) =>
        (database.clientOf(lock) as PoolConnection).prepare(insert('late')),
      );
      await locks.run('other', () => expect(statement.execute([])).rejects.toMatchObject(NOT_SENT));
      expect(await on().written()).toEqual([]);
    });
  }
});
