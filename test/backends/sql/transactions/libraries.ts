import { AsyncLocalStorage } from 'node:async_hooks';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Transactions } from '../../../../lib/core/options';
import { load } from '../../../support/orms/install';
import type { Row } from '../databases';

/** A library that manages the application's transactions. */
export interface Library {
  readonly transactions: Transactions;
  /** Runs `work` as `@Transactional()` does. */
  transactional<T>(work: () => Promise<T>): Promise<T>;
  /** Runs `work` with the propagation `REQUIRES_NEW`. */
  requiresNew<T>(work: () => Promise<T>): Promise<T>;
  /** Runs a statement in the current transaction, if there is one. */
  query(sql: string): Promise<Row[]>;
  close(): Promise<unknown>;
}

interface Address {
  readonly type: 'postgres' | 'mysql';
  readonly url: string;
}

const POOL_SIZE = 10;

const dataSource = ({ type, url }: Address): Promise<any> =>
  new (load('typeorm').DataSource)({ type, url, poolSize: POOL_SIZE }).initialize();

async function transactionHost(address: Address): Promise<Library> {
  const { ClsModule } = load('nestjs-cls');
  const { ClsPluginTransactional, TransactionHost } = load('@nestjs-cls/transactional');
  const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
  const source = await dataSource(address);
  @Module({ providers: [{ provide: 'source', useValue: source }], exports: ['source'] })
  class Database {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'source' });
  const plugins = [new ClsPluginTransactional({ imports: [Database], adapter })];
  @Module({ imports: [ClsModule.forRoot({ plugins })] })
  class App {}
  const app = await NestFactory.createApplicationContext(App, { logger: false });
  const host = TransactionHost.getInstance();
  return {
    transactions: host,
    transactional: (work) => host.withTransaction(work),
    requiresNew: (work) => host.withTransaction('REQUIRES_NEW', work),
    query: (sql) => host.tx.query(sql),
    close: () => app.close().then(() => source.destroy()),
  };
}

/** Uses the storage driver that the test file has passed to `initializeTransactionalContext`. */
async function typeOrmTransactional(address: Address): Promise<Library> {
  const { addTransactionalDataSource, deleteDataSourceByName, runInTransaction } = load('typeorm-transactional');
  deleteDataSourceByName('default'); // left by an earlier test
  const source = addTransactionalDataSource(await dataSource(address));
  return {
    transactions: {
      withTransaction: runInTransaction,
      get tx() {
        return source.manager;
      },
    },
    transactional: runInTransaction,
    requiresNew: (work) => runInTransaction(work, { propagation: 'REQUIRES_NEW' }),
    query: (sql) => source.query(sql),
    close: () => source.destroy(),
  };
}

function sequelize(storage: 'cls-hooked' | 'AsyncLocalStorage') {
  return async ({ url }: Address): Promise<Library> => {
    const { Sequelize } = load('sequelize');
    const { createNamespace } = load('cls-hooked');
    const isHooked = storage === 'cls-hooked';
    const hooked = createNamespace('sequelize');
    const own = new AsyncLocalStorage<unknown>();
    Sequelize._cls = undefined;
    if (isHooked) Sequelize.useCLS(hooked);
    const orm = new Sequelize(url, { logging: false, pool: { max: POOL_SIZE } });
    const current = (): unknown => (isHooked ? hooked.get('transaction') : own.getStore());
    const requiresNew: Library['requiresNew'] = (work) =>
      orm.transaction((transaction: unknown) => (isHooked ? work() : own.run(transaction, work)));
    const transactional: Library['transactional'] = (work) => (current() ? work() : requiresNew(work));
    return {
      transactions: {
        withTransaction: transactional,
        get tx() {
          return current();
        },
      },
      transactional,
      requiresNew,
      query: async (sql) => (await orm.query(sql, { transaction: current() }))[0],
      close: () => orm.close(),
    };
  };
}

async function mikroOrm({ type, url }: Address): Promise<Library> {
  const { MikroORM, EntitySchema } = load(type === 'postgres' ? '@mikro-orm/postgresql' : '@mikro-orm/mysql');
  const entity = new EntitySchema({ name: 'Writes', properties: { word: { type: 'string', primary: true } } });
  const { em, close } = await MikroORM.init({ clientUrl: url, entities: [entity], pool: { max: POOL_SIZE } }).then(
    (orm: any) => ({ em: orm.em.fork({ useContext: true }), close: () => orm.close() }),
  );
  return {
    transactions: { withTransaction: (work) => em.transactional(() => work()), tx: em },
    transactional: (work) => em.transactional(() => work()),
    requiresNew: (work) => em.fork().transactional(() => work()),
    query: (sql) => em.execute(sql),
    close,
  };
}

export const LIBRARIES = {
  '@nestjs-cls/transactional': transactionHost,
  'typeorm-transactional': typeOrmTransactional,
  'Sequelize with cls-hooked': sequelize('cls-hooked'),
  'Sequelize with AsyncLocalStorage': sequelize('AsyncLocalStorage'),
  MikroORM: mikroOrm,
};
