// With the option `transactions`, a call reports no success if its transaction has ended before its critical section.
import { Readable } from 'node:stream';
import type { PoolClient } from 'pg';
import type { EntityManager } from 'typeorm';
import { statementsIn } from '../../../../lib/backends/sql/within/application-transaction';
import type { LockService } from '../../../../lib/core/lock-service';
import { installOrms } from '../../../support/orms/install';
import { ORMS } from '../../../support/orms/orms';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { prepareDeadlock, VICTIM } from '../deadlock';
import { openDataSource } from '../late-statements/support';
import { closeLater, gate, insert, transactionOn, useDatabase } from '../support';
import { ownContext } from './own-context';
import { LIBRARIES } from './libraries';

const ENDED = { code: 'LOCK_TRANSACTION', outcome: 'unknown', key: 'k' };
/** The clients that reject all statements after the end of their transaction, and so also nestlock's check. */
const REJECT_STATEMENTS = /Prisma|Kysely|postgres\.js/;
const CLIENT_ERROR = { message: expect.stringMatching(/transaction|Failed query/i) };
const REMEMBER = { remember: '1h' } as const;
const nothing = (): void => undefined;

beforeAll(installOrms);

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';

  beforeEach(() => on().query('DROP TABLE IF EXISTS nestlock'));

  async function start(name: string, url = on().server.url) {
    const orm = await ORMS[database.name]![name]!(url);
    closeLater(() => orm.close());

    const { transactions, begin } = ownContext((callback) => orm.transaction(callback));
    const locks = await on().service({ strategy: 'transaction', url }, { transactions });
    const query = (sql: string) => statementsIn(transactions.tx)(sql);
    return { locks, begin, query, transactions };
  }

  describe.each(Object.keys(ORMS[database.name]!))('with %s', (name) => {
    it.each(['commit', 'rollback'])('a call that outlives the %s rejects, and once is not recorded', async (end) => {
      const { locks, begin } = await start(name);
      for (const method of ['run', 'once']) {
        const [started, ended] = [gate(), gate()];
        const work = (): Promise<void> => {
          started.open();
          return ended.opened;
        };

        let listening!: Promise<unknown>;
        const request = begin(async () => {
          listening = method === 'run' ? locks.run('k', work) : locks.once('k', work, REMEMBER);
          await Promise.race([started.opened, listening]);
          if (end === 'rollback') throw new RangeError('invalid');
        });
        await Promise.allSettled([request]);
        ended.open();

        await expect(listening).rejects.toMatchObject(REJECT_STATEMENTS.test(name) ? CLIENT_ERROR : ENDED);
      }
      expect(await locks.once('k', nothing, REMEMBER)).toMatchObject({ ran: true });
    });

    it('once records nothing if the ROLLBACK waits behind its last statement', async () => {
      const { locks, begin, query } = await start(name);
      const sent = gate();
      const work = async (): Promise<void> => {
        await query(insert('undone'));
        const sleeping = query(`SELECT 1 AS one FROM (${database.sleep(0.2)}) slept`);
        sent.open();
        await sleeping;
      };

      let listening!: Promise<unknown>;
      const request = begin(async () => {
        listening = locks.once('k', work, REMEMBER).catch((error: unknown) => error);
        await sent.opened;
        throw new RangeError('invalid');
      });
      await expect(request).rejects.toThrow('invalid');
      const error = await listening;
      if (name === 'TypeORM') expect(error).toMatchObject(ENDED);

      expect(await locks.once('k', nothing, REMEMBER)).toMatchObject({ ran: true });
      expect(await on().written()).toEqual([]);
    });

    it('calls that end before their transaction succeed', async () => {
      const { locks, begin, query, transactions } = await start(name);
      await begin(async () => {
        await locks.run('k', () => locks.acquireWithin(transactions.tx, 'k'));
        await locks.run('k', () => locks.run('other', () => query(insert('nested'))));
        await Promise.all([locks.run('k', nothing), locks.run('k', nothing)]);
        await locks.once('k', nothing, REMEMBER);
      });
      expect(await on().written()).toEqual(['nested']);
    });

    if (!isPostgres) {
      it.each([false, true])('a caught deadlock rejects the call (another holder since: %p)', async (hasRival) => {
        const { locks, query } = await start(name);
        const other = await on().service({ strategy: 'transaction' });
        const running = locks.run('k', async () => {
          const { ended } = await prepareDeadlock(on(), query);
          await expect(query(VICTIM)).rejects.toThrow();
          await ended;
          if (hasRival) await other.run('k', nothing);
        });
        await expect(running).rejects.toMatchObject(ENDED);
      });
    }
  });

  const driver = isPostgres ? 'pg' : 'mysql2/promise';

  it('nested calls reject although the next transaction on their connection has locked the same keys', async () => {
    const { locks, begin, transactions } = await start(driver);
    const [started, reused] = [gate(), gate()];
    const waitForReuse = (): Promise<void> => {
      started.open();
      return reused.opened;
    };

    let listening!: Promise<unknown>;
    const first = await begin(async () => {
      listening = locks.run('k', () => expect(locks.run('inner', waitForReuse)).rejects.toThrow('transaction ended'));
      await started.opened;
      return connectionId(transactions.tx);
    });

    await begin(async () => {
      expect(await connectionId(transactions.tx)).toEqual(first);
      await locks.acquireWithin(transactions.tx, ['k', 'inner']);
      reused.open();
      await expect(listening).rejects.toMatchObject(ENDED);
    });
  });

  it('a call rejects if TypeORM has committed, but still runs a subscriber', async () => {
    const { locks, begin, transactions } = await start('TypeORM');
    const [started, committed] = [gate(), gate()];
    let listening!: Promise<unknown>;
    const afterTransactionCommit = (): Promise<unknown> => {
      committed.open();
      return Promise.allSettled([listening]);
    };

    await begin(async () => {
      (transactions.tx as EntityManager).dataSource.subscribers.push({ afterTransactionCommit });
      listening = locks.run('k', () => {
        started.open();
        return committed.opened;
      });
      await started.opened;
    });
    await expect(listening).rejects.toMatchObject(ENDED);
  });

  it("a reentrant once in a new transaction succeeds with MikroORM's shared entity manager", async () => {
    const library = await LIBRARIES.MikroORM({ type: isPostgres ? 'postgres' : 'mysql', url: on().server.url });
    closeLater(() => library.close());
    const locks = await on().service({ strategy: 'transaction' }, { transactions: library.transactions });

    const inner = () => locks.once('joined', nothing, { ...REMEMBER, reentrant: true });
    expect(await locks.run('joined', () => library.requiresNew(inner))).toMatchObject({ ran: true });
  });

  it('a call succeeds in a transaction that was begun with SQL on a query runner of TypeORM', async () => {
    const source = await openDataSource(on());
    const { transactions } = ownContext((callback) => {
      const runner = source.createQueryRunner();
      return transactionOn(runner as never, 'START TRANSACTION', () => callback(runner.manager));
    });
    const locks = await on().service({ strategy: 'transaction' }, { transactions });

    await locks.run('k', () => statementsIn(transactions.tx)(insert('raw')));
    expect(await on().written()).toEqual(['raw']);
  });

  it('calls with two lock tables succeed in one transaction, in either order', async () => {
    const { locks, begin, transactions } = await start(driver);
    const second = await on().service({ strategy: 'transaction', table: 'second' }, { transactions });
    const both = async (services: LockService[]): Promise<void> => {
      for (const service of services) await service.run('k', nothing);
    };

    await expect(begin(() => both([locks, second]))).resolves.toBeUndefined();
    await expect(begin(() => both([second, locks]))).resolves.toBeUndefined();
  });

  it.each(['stream', '{ stream }'])('a joined call that returns %s sends no statement behind it', async (shape) => {
    const { locks, begin, transactions } = await start(driver);
    const stream = Readable.from([]);
    await begin(async () => {
      let query!: jest.SpyInstance;
      await locks.run('k', () => {
        query = jest.spyOn(transactions.tx as PoolClient, 'query');
        return shape === 'stream' ? stream : { stream };
      });
      expect(query).not.toHaveBeenCalled();
    });
  });

  it('a joined call can return an object with a getter and a revoked proxy', async () => {
    const { locks, begin } = await start(driver);
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const getter = jest.fn();
    const result = Object.defineProperty({ proxy }, 'lazy', { get: getter, enumerable: true });

    expect((await begin(() => locks.run('k', () => result))) === result).toBe(true);
    expect(getter).not.toHaveBeenCalled();
  });

  it('a statement that clears the evidence rejects the call, and its remedy does not', async () => {
    const { locks, begin, query } = await start(driver);
    const [harmful, remedy] = isPostgres ? ['RESET ALL', 'RESET work_mem'] : ['TRUNCATE writes', 'DELETE FROM writes'];
    const send = (sql: string) => begin(() => locks.once('k', () => query(sql), REMEMBER));

    await expect(send(harmful)).rejects.toMatchObject(ENDED);
    expect(await send(remedy)).toMatchObject({ ran: true });
  });

  it('the checks of parallel calls do not overlap', async () => {
    const { locks, begin, transactions } = await start(driver);
    const keys = ['a', 'b', 'c'];
    const allInside = gate();
    let inside = 0;
    let running = 0;
    let maxRunning = 0;

    const countStatements = (): void => {
      const client = transactions.tx as { query(...args: unknown[]): Promise<unknown> };
      const send = client.query.bind(client);
      client.query = (...args) => {
        running++;
        maxRunning = Math.max(maxRunning, running);
        return send(...args).finally(() => running--);
      };
    };
    const work = (): Promise<void> => {
      inside++;
      if (inside === keys.length) {
        countStatements();
        allInside.open();
      }
      return allInside.opened;
    };

    await begin(() => Promise.all(keys.map((key) => locks.run(key, work))));
    expect(maxRunning).toBe(1);
  });

  it('a call that catches a failed statement succeeds', async () => {
    const { locks, begin, query } = await start(driver);
    const webhook = (): Promise<unknown> => query('SELECT * FROM missing').catch(() => 'caught');

    expect(await locks.run('k', webhook)).toBe('caught');
    expect(await begin(() => locks.run('k', webhook))).toBe('caught');
  });

  it('a shutdown waits for the check, which opens no connection afterwards', async () => {
    const { locks, begin, transactions } = await start(driver);
    let closing!: Promise<void>;
    await begin(() =>
      locks.run('k', async () => {
        await locks.acquireWithin(transactions.tx, 'k');
        closing = locks.close();
      }),
    );
    await closing;

    const sessions = async (): Promise<unknown[]> => on().ids(database.sessions);
    await until("only the application's connection", async () => (await sessions()).length <= 1);
  });

  it.each([
    ['TypeORM', 'run', false, isPostgres ? 0 : 1],
    ['TypeORM', 'run', true, isPostgres ? 0 : 1],
    ['TypeORM', 'once', true, isPostgres ? 1 : 2], // with the record
    ['Drizzle', 'run', false, isPostgres ? 0 : 1],
    ['Drizzle', 'run', true, isPostgres ? 1 : 2],
  ])('with %s, %s (joined: %p) sends %i requests after the work', async (name, method, isJoined, count) => {
    const requests: string[] = [];
    const rewrite = (request: Buffer): Buffer => {
      requests.push(request.toString('latin1'));
      return request;
    };
    const proxy = await on().proxy({ rewrite });
    const { locks, begin } = await start(name, proxy.url);

    const work = (): void => {
      requests.length = 0;
    };
    const call = (): Promise<unknown> => (method === 'run' ? locks.run('k', work) : locks.once('new', work, REMEMBER));
    await (isJoined ? begin(call) : call());

    expect(
      requests.filter((request) => /AS fence|AND fence >=|INSERT INTO .+ expires_at = /.test(request)),
    ).toHaveLength(count);
  });

  function connectionId(transaction: unknown): Promise<unknown> {
    return statementsIn(transaction)(database.connectionIdQuery);
  }
});
