import { type Lock, LockService } from 'nestlock';
import { DataSource, type EntityManager, EntitySchema, type EntitySubscriberInterface } from 'typeorm';
import { type DatabaseKind, MARIADB, POSTGRES, type Started } from './databases';

/** A pg or mysql2 connection. With mysql2, `promise()` returns the promise-based API. */
interface DriverConnection {
  query(sql: string): Promise<unknown>;
  promise?(): { query(sql: string): Promise<unknown> };
}

const Account = new EntitySchema<{ id: number; balance: number; version: number }>({
  name: 'account',
  columns: { id: { type: Number, primary: true }, balance: { type: Number }, version: { type: Number, version: true } },
});

describe.each([POSTGRES, MARIADB])('a DataSource of TypeORM on $name', (kind: DatabaseKind) => {
  let server: Started;
  let dataSource: DataSource;

  beforeAll(async () => {
    server = await kind.start();
    // Runs before TypeORM connects, so that this login makes MySQL cache the password. A login with an uncached password needs the URL's
    // login options, which TypeORM does not pass on to mysql2.
    await server.query('CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL, version int NOT NULL)');
    const { url } = server;
    dataSource =
      kind === POSTGRES
        ? new DataSource({ type: 'postgres', url, entities: [Account], extra: { max: 6 } })
        : new DataSource({ type: 'mysql', url, entities: [Account], extra: { connectionLimit: 6 } });
    await dataSource.initialize();
  });
  beforeEach(async () => {
    await server.query('DELETE FROM account');
    await server.query('INSERT INTO account VALUES (1, 100, 1)');
  });
  afterAll(async () => {
    await dataSource?.destroy();
    await server?.stop();
  });

  const balance = async (): Promise<number> => {
    const [row] = await dataSource.query<{ balance: number }[]>('SELECT balance FROM account');
    return row!.balance;
  };

  async function withService(strategy: string, work: (service: LockService) => Promise<void>): Promise<void> {
    const service = new LockService({
      backend: kind.backend({ pool: dataSource, strategy, commandTimeout: '10s' } as never),
    });
    try {
      await service.open();
      await work(service);
    } finally {
      await service.close();
    }
    expect(dataSource.isInitialized).toBe(true);
    expect(await balance()).toEqual(expect.any(Number)); // the DataSource's pool still works, and is not exhausted
  }

  function run(client: unknown, sql: string): Promise<unknown> {
    const driverConnection = client as DriverConnection;
    return driverConnection.promise ? driverConnection.promise().query(sql) : driverConnection.query(sql);
  }

  const withdraw = 'UPDATE account SET balance = balance - 10 WHERE id = 1';

  test.each(['transaction', 'optimistic'])('%s: writes through the lock are committed with it', (strategy) =>
    withService(strategy, async (service) => {
      await service.run('account:1', async (lock) => {
        await run(kind.transactionOf(lock), withdraw);
        expect(await balance()).toBe(100); // other connections do not see the write before the commit
      });
      expect(await balance()).toBe(90);
    }),
  );

  test.each(['transaction', 'optimistic'])('%s: writes are rolled back if the section fails', (strategy) =>
    withService(strategy, async (service) => {
      const error = new Error('mine');
      const failing = service.run('account:1', async (lock) => {
        await run(kind.transactionOf(lock), withdraw);
        throw error;
      });
      await expect(failing).rejects.toBe(error);
      expect(await balance()).toBe(100);
    }),
  );

  test('transaction: the connections of sections go back to its pool', () =>
    withService('transaction', async (service) => {
      for (let i = 0; i < 20; i++) await service.run('account:1', (lock) => run(kind.transactionOf(lock), withdraw));
      expect(await balance()).toBe(-100);
      await Promise.all(
        Array.from({ length: 20 }, (_, i) => service.run(`k${i}`, (lock) => run(kind.transactionOf(lock), 'SELECT 1'))),
      );
    }));

  describe('managerOf', () => {
    const writes: [string, (manager: EntityManager) => Promise<unknown>][] = [
      ['a manager', (manager) => manager.decrement(Account, { id: 1 }, 'balance', 10)],
      [
        'a repository, after a read with a lock',
        async (manager) => {
          const accounts = manager.getRepository(Account);
          const account = await accounts.findOneOrFail({ where: { id: 1 }, lock: { mode: 'pessimistic_write' } });
          await accounts.save({ ...account, balance: account.balance - 10 });
        },
      ],
      [
        'a query builder',
        (manager) => manager.createQueryBuilder().update(Account).set({ balance: 90 }).where({ id: 1 }).execute(),
      ],
      [
        'nested transactions, one of which fails',
        async (manager) => {
          await manager.transaction((nested) =>
            nested.transaction((inner) => inner.decrement(Account, { id: 1 }, 'balance', 10)),
          );
          const failing = manager.transaction(async (nested) => {
            await nested.delete(Account, { id: 1 });
            throw new Error('mine');
          });
          await expect(failing).rejects.toThrow('mine');
        },
      ],
    ];

    test.each(writes)('makes writes part of the transaction of the lock: %s', (_, write) =>
      withService('transaction', async (service) => {
        const error = new Error('mine');
        const failing = service.run('account:1', async (lock) => {
          await write(kind.managerOf(lock));
          expect(await balance()).toBe(100);
          throw error;
        });
        await expect(failing).rejects.toBe(error);
        expect(await balance()).toBe(100);
        await service.run('account:1', (lock) => write(kind.managerOf(lock)));
        expect(await balance()).toBe(90);
      }),
    );

    test('returns the same manager each time, so nested transactions do not end each other', () =>
      withService('optimistic', async (service) => {
        await service.run('account:1', async (lock) => {
          const take = (): Promise<unknown> =>
            kind
              .managerOf(lock, dataSource)
              .transaction((nested) => nested.decrement(Account, { id: 1 }, 'balance', 10));
          await kind.managerOf(lock, dataSource).transaction(async () => void (await take(), await take()));
        });
        expect(await balance()).toBe(80);
      }));

    test('returns the manager that subscribers get, which can neither be released nor end the transaction', () =>
      withService('transaction', async (service) => {
        const seen: EntityManager[] = [];
        const subscriber: EntitySubscriberInterface = { beforeInsert: ({ manager }) => void seen.push(manager) };
        dataSource.subscribers.push(subscriber);
        await service.run('account:1', async (lock) => {
          const manager = kind.managerOf(lock, dataSource);
          await manager.save(Account, { id: 2, balance: 5 });
          expect(seen).toEqual([manager]);
          await manager.queryRunner!.release();
          await expect(manager.queryRunner!.commitTransaction()).rejects.toThrow(
            /would end the transaction of the lock/,
          );
          await manager.delete(Account, { id: 1 });
        });
        dataSource.subscribers.splice(dataSource.subscribers.indexOf(subscriber), 1);
        expect(await balance()).toBe(5);
      }));

    test.each([
      'beforeTransactionStart',
      'afterTransactionStart',
      'beforeTransactionCommit',
      'afterTransactionCommit',
      'beforeTransactionRollback',
      'afterTransactionRollback',
    ])('refuses a subscriber with %s at every call, because it cannot call the hook', (hook) =>
      withService('transaction', async (service) => {
        class Confirmations {
          [hook](): void {}
        }
        const refusal = {
          code: 'LOCK_CONFIG',
          message: expect.stringContaining(`cannot call ${hook} of the subscriber Confirmations`),
        };
        const take = (lock: Lock) => kind.managerOf(lock, dataSource).decrement(Account, { id: 1 }, 'balance', 10);

        dataSource.subscribers.push(new Confirmations());
        try {
          await expect(service.run('account:1', take)).rejects.toMatchObject(refusal);
          await expect(service.run('account:1', take)).rejects.toMatchObject(refusal);
        } finally {
          dataSource.subscribers.pop();
        }
        expect(await balance()).toBe(100);
      }),
    );

    /** Simulates a TypeORM version that has renamed `field`: returns a DataSource whose query runners ignore assignments to that field. */
    function withRenamed(field: string): DataSource {
      const createQueryRunner = () =>
        new Proxy(dataSource.createQueryRunner(), {
          set: (runner, name, value) => name === field || Reflect.set(runner, name, value),
          get(runner, name): unknown {
            const value: unknown = Reflect.get(runner, name);
            return name === 'connect' || name === 'release' ? (value as () => unknown).bind(runner) : value;
          },
        });
      return { createQueryRunner } as DataSource;
    }

    test.each(writes)('sends no statement if TypeORM renames the field of the connection: %s', (_, write) =>
      withService('transaction', async (service) => {
        const running = service.run('account:1', (lock) =>
          write(kind.managerOf(lock, withRenamed('databaseConnection'))),
        );
        await expect(running).rejects.toMatchObject({
          name: 'LockConfigError',
          message: expect.stringContaining('does not support this version of typeorm') as string,
        });
        expect(await balance()).toBe(100);
      }),
    );

    test('commits nothing early if TypeORM renames the field of the transaction depth', () =>
      withService('transaction', async (service) => {
        const failing = service.run('account:1', async (lock) => {
          const manager = kind.managerOf(lock, withRenamed('transactionDepth'));
          await manager.transaction((nested) => nested.decrement(Account, { id: 1 }, 'balance', 10));
          throw new Error('mine');
        });
        await expect(failing).rejects.toThrow('mine');
        expect(await balance()).toBe(100);
      }));

    test('accepts a test double of a DataSource', () =>
      withService('transaction', async (service) => {
        const double = { createQueryRunner: () => ({ manager: 'mock' }) } as unknown as DataSource;
        expect(await service.run('k', (lock) => kind.managerOf(lock, double))).toBe('mock');
      }));

    test('needs a DataSource as second argument if the backend was made from a URL', async () => {
      const service = new LockService({ backend: kind.backend({ url: server.url, strategy: 'transaction' } as never) });
      await service.run('account:1', async (lock) => {
        await kind.managerOf(lock, dataSource).decrement(Account, { id: 1 }, 'balance', 10);
        expect(() => kind.managerOf(lock)).toThrow(/needs a DataSource as its second argument/);
        expect(() => kind.managerOf(lock, {} as DataSource)).toThrow(/"dataSource" to be a DataSource of TypeORM, got/);
      });
      expect(await balance()).toBe(90);
      await service.close();
    });

    test('refuses a lock without a transaction', () =>
      withService('lease', async (service) => {
        const running = service.run('k', (lock) => kind.managerOf(lock));
        await expect(running).rejects.toThrow(
          /Expected the argument of managerOf\(\) to be a lock with the strategy "transaction" or/,
        );
      }));
  });

  test('locks use the primary of a DataSource with replicas', async () => {
    const replication = { master: { url: server.url }, slaves: [{ url: server.url }] };
    const replicated = await new DataSource({ type: dataSource.options.type as 'mysql', replication }).initialize();
    const service = new LockService({ backend: kind.backend({ pool: replicated, commandTimeout: '10s' } as never) });
    try {
      expect(await service.run('k', () => 'ran')).toBe('ran');
    } finally {
      await service.close();
      await replicated.destroy();
    }
  });

  test('lease: locks work through its pool', () =>
    withService('lease', async (service) => {
      const held = await service.acquire('account:1');
      expect(await service.tryAcquire('account:1')).toBeNull();
      const waiting = service.acquire('account:1');
      await held.release();
      await (await waiting).release();
    }));

  test.each<[string, (lock: Lock) => unknown]>([
    ['transactionOf', (lock) => kind.transactionOf(lock)],
    ['managerOf', (lock) => kind.managerOf(lock)],
  ])('updateVersioned through %s: of three writers that have read the same version, two run again', (_, handleOf) =>
    withService('optimistic', async (service) => {
      let runs = 0;
      let reads = 0;
      let allHaveRead!: () => void;
      const read = new Promise<void>((resolve) => (allHaveRead = resolve));
      const add = (amount: number): Promise<void> =>
        service.run(`own:${amount}`, async (lock) => {
          runs++;
          const [row] = await dataSource.query<{ balance: number; version: number }[]>('SELECT * FROM account');
          const { version } = row!;
          if (++reads === 3) allHaveRead();
          await read;
          await kind.updateVersioned(handleOf(lock), {
            table: 'account',
            id: 1,
            version,
            set: { balance: row!.balance + amount },
          });
        });
      await Promise.all([add(1), add(2), add(4)]);
      expect(await balance()).toBe(107);
      // Three first runs plus two retries after the first commit. One call may need another retry after the second commit.
      expect(runs).toBeGreaterThanOrEqual(5);
    }),
  );

  test('updateVersioned in a transaction of the application rejects with LockConflictError after another write', async () => {
    const update = { table: 'account', id: 1, version: 1, set: { balance: 5 } };
    await dataSource.transaction((manager) => kind.updateVersioned(manager, update));
    const failing = dataSource.transaction((manager) => kind.updateVersioned(manager.queryRunner, update));
    await expect(failing).rejects.toMatchObject({
      code: 'LOCK_CONFLICT',
      key: 'account 1',
      message:
        'No row of "account" has this id and version: the row does not exist, or was changed after it was read. Check the id, or roll ' +
        'back and run the transaction again.',
    });
    expect(await balance()).toBe(5);
  });
});
