import { Module, type ModuleMetadata } from '@nestjs/common';
import { AsyncLocalStorage } from 'node:async_hooks';
import { around } from '../../../nest/fake-transactions';
import { load } from '../../../support/orms/install';
import type { Row } from '../databases';

/** A library that keeps the current transaction of PostgreSQL in the async context. */
export interface AmbientLibrary extends Pick<ModuleMetadata, 'imports' | 'providers'> {
  /** The library's decorator, with its default propagation. */
  readonly Transactional: MethodDecorator;
  /** Runs `work` as that decorator does. */
  transactional<T>(work: () => Promise<T>): Promise<T>;
  /** Runs a statement in the current transaction, if there is one. */
  query(sql: string): Promise<Row[]>;
  close(): Promise<unknown>;
}

const openDataSource = (url: string): Promise<any> =>
  new (load('typeorm').DataSource)({ type: 'postgres', url }).initialize();

/** Returns the `TransactionHost` of the last application that has imported `nestjsCls`. */
export const transactionHost = (): any => load('@nestjs-cls/transactional').TransactionHost.getInstance();

export async function nestjsCls(url: string): Promise<AmbientLibrary> {
  const { ClsModule } = load('nestjs-cls');
  const { ClsPluginTransactional, Transactional } = load('@nestjs-cls/transactional');
  const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
  const source = await openDataSource(url);

  @Module({ providers: [{ provide: 'source', useValue: source }], exports: ['source'] })
  class Database {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'source' });
  const plugin = new ClsPluginTransactional({ imports: [Database], adapter });

  return {
    imports: [ClsModule.forRoot({ plugins: [plugin] })],
    Transactional: Transactional(),
    transactional: (work) => transactionHost().withTransaction(work),
    query: (sql) => transactionHost().tx.query(sql),
    close: () => source.destroy(),
  };
}

export async function typeOrmTransactional(url: string): Promise<AmbientLibrary> {
  const library = load('typeorm-transactional');
  library.initializeTransactionalContext({ storageDriver: 'AUTO' });
  library.deleteDataSourceByName('default'); // left by an earlier test
  const source = library.addTransactionalDataSource(await openDataSource(url));

  return {
    providers: [{ provide: 'source', useValue: source }],
    Transactional: library.Transactional(),
    transactional: (work) => library.runInTransaction(work),
    query: (sql) => source.query(sql),
    close: () => source.destroy(),
  };
}

/** A nested transaction of MikroORM is a savepoint. */
export async function mikroOrm(url: string): Promise<AmbientLibrary> {
  const options = { clientUrl: url, entities: [], discovery: { warnWhenNoEntities: false }, allowGlobalContext: true };
  const orm = await load('@mikro-orm/postgresql').MikroORM.init(options);
  const transactional: AmbientLibrary['transactional'] = (work) => orm.em.transactional(() => work());

  return {
    providers: [{ provide: 'orm', useValue: orm }],
    Transactional: around((call, args) => transactional(() => call(...args))),
    transactional,
    query: (sql) => orm.em.execute(sql),
    close: () => orm.close(),
  };
}

export async function sequelize7(url: string): Promise<AmbientLibrary> {
  const { PostgresDialect } = load('@sequelize/postgres');
  const sequelize = new (load('@sequelize/core').Sequelize)({ dialect: PostgresDialect, url, pool: { max: 10 } });
  const transactional: AmbientLibrary['transactional'] = (work) => sequelize.transaction(() => work());

  return {
    providers: [{ provide: 'sequelize', useValue: sequelize }],
    Transactional: around((call, args) => transactional(() => call(...args))),
    transactional,
    query: async (sql) => (await sequelize.query(sql))[0],
    close: () => sequelize.close(),
  };
}

/** The application's own decorator, whose transactions no provider reports. */
export async function ownDecorator(url: string): Promise<AmbientLibrary> {
  const knex = load('knex')({ client: 'pg', connection: url });
  const current = new AsyncLocalStorage<any>();
  const transactional: AmbientLibrary['transactional'] = (work) =>
    knex.transaction((transaction: unknown) => current.run(transaction, work));

  return {
    Transactional: around((call, args) => transactional(() => call(...args))),
    transactional,
    query: async (sql) => {
      const { rows } = await (current.getStore() ?? knex).raw(sql);
      return rows;
    },
    close: () => knex.destroy(),
  };
}
