import { Injectable, Module, type Type } from '@nestjs/common';
import { DistributedLock, type LockBackend, LockModule, LockService, type Transactions } from 'nestlock';
import type { DataSource } from 'typeorm';
import { boot } from '../../../nest/support';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { load } from '../../../support/orms/install';

/** The long `waitTimeout` lets twenty calls for one key finish on a busy machine. */
const OPTIONS = { waitTimeout: '1m' } as const;

/** A library for declarative transactions on a TypeORM DataSource. */
interface Library {
  readonly Transactional: () => MethodDecorator;
  /** Returns the manager of the current transaction, which repositories use. */
  manager(): Pick<DataSource['manager'], 'query'>;
  /** Returns the application's modules, including a LockModule that uses the library's transactions. */
  imports(backend: LockBackend): any[];
}

function nestjsCls(source: DataSource): Library {
  const { ClsModule } = load('nestjs-cls');
  const { ClsPluginTransactional, Transactional, TransactionHost } = load('@nestjs-cls/transactional');
  const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
  @Module({ providers: [{ provide: 'source', useValue: source }], exports: ['source'] })
  class Database {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'source' });
  const plugins = [new ClsPluginTransactional({ imports: [Database], adapter })];
  return {
    Transactional,
    manager: () => TransactionHost.getInstance().tx,
    imports: (backend) => [
      ClsModule.forRoot({ global: true, plugins }),
      LockModule.forRootAsync({
        inject: [TransactionHost],
        useFactory: (transactions: Transactions) => ({ backend, transactions, ...OPTIONS }),
      }),
    ],
  };
}

function typeOrmTransactional(source: DataSource): Library {
  const { Transactional, addTransactionalDataSource, deleteDataSourceByName, runInTransaction } =
    load('typeorm-transactional');
  deleteDataSourceByName('default'); // left by an earlier test
  addTransactionalDataSource(source);
  const transactions: Transactions = {
    withTransaction: runInTransaction,
    get tx() {
      return source.manager;
    },
  };
  return {
    Transactional,
    manager: () => source.manager,
    imports: (backend) => [LockModule.forRoot({ backend, transactions, ...OPTIONS })],
  };
}

const LIBRARIES = { '@nestjs-cls/transactional': nestjsCls, 'typeorm-transactional': typeOrmTransactional };

beforeAll(() => {
  const { StorageDriver, initializeTransactionalContext } = load('typeorm-transactional');
  initializeTransactionalContext({ storageDriver: StorageDriver.ASYNC_LOCAL_STORAGE });
});

describe.each(DATABASES)('the option transactions in $name', (database) => {
  const toClose: (() => Promise<unknown>)[] = [];
  afterEach(async () => {
    for (const close of toClose.splice(0).reverse()) await close();
  });
  const at = useDatabase(database);

  /** Starts an application with counters whose methods have both decorators in either order, or only the lock decorator. */
  async function start(library: keyof typeof LIBRARIES) {
    const type = database.name === 'PostgreSQL' ? 'postgres' : 'mysql';
    const source: DataSource = await new (load('typeorm').DataSource)({ type, url: at().server.url }).initialize();
    toClose.push(() => source.destroy());
    const { Transactional, manager, imports } = LIBRARIES[library](source);

    @Injectable()
    class Counter {
      constructor(private readonly locks: LockService) {}

      @DistributedLock('counter')
      @Transactional()
      async lockFirst(fails = false) {
        return this.increment(fails);
      }

      @Transactional()
      @DistributedLock('counter')
      async transactionFirst(fails = false) {
        return this.increment(fails);
      }

      @DistributedLock('counter')
      async onlyLock(fails = false) {
        return this.increment(fails);
      }

      private async increment(fails: boolean) {
        const [{ number }] = await manager().query('SELECT number FROM counters');
        await new Promise(setImmediate);
        await manager().query(`UPDATE counters SET number = ${number + 1}`);
        if (fails) throw new Error('mine');
        return this.locks.current()?.fencingToken;
      }
    }
    const backend = database.backend({ url: at().server.url, strategy: 'transaction', commandTimeout: '20s' });
    const app = await boot({ imports: imports(backend), providers: [Counter] });
    toClose.push(() => app.close());
    await at().query("INSERT INTO counters VALUES ('n', 0)");
    return app.get<Type<Counter>, Counter>(Counter);
  }

  const counted = async (): Promise<number> => Number((await at().query('SELECT number FROM counters'))[0]!['number']);
  const many = (call: () => Promise<unknown>) => Promise.all(Array.from({ length: 20 }, call));

  it.each(Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[])(
    'puts lock and data into one transaction, in whichever order the decorators are (%s)',
    async (library) => {
      const counter = await start(library);
      let expected = 0;
      for (const method of ['lockFirst', 'transactionFirst', 'onlyLock'] as const) {
        const tokens = await many(() => counter[method]());
        expect(new Set(tokens).size).toBe(20);
        await expect(counter[method](true)).rejects.toThrow('mine');
        expect(await counted()).toBe((expected += 20));
      }
    },
  );
});
