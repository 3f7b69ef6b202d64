import { MYSQL_PRODUCT } from '../servers/mariadb';
import { load } from './install';
import { prisma8Client } from './prisma8';

/** An ORM or a driver that the application uses for its own transactions. */
export interface Orm {
  /** Runs `work` in a transaction. Commits if `work` resolves, and rolls back if it rejects. */
  transaction<T>(work: (tx: unknown) => Promise<T>): Promise<T>;
  close(): Promise<unknown>;
}

type Open = (url: string) => Orm | Promise<Orm>;

/** Implements `transaction` for drivers whose users must begin and end transactions themselves. */
function manualTransaction<Client>(
  connect: () => Promise<Client>,
  query: (client: Client, sql: string) => Promise<unknown>,
  release: (client: Client) => void,
): Orm['transaction'] {
  return async (work) => {
    const client = await connect();
    try {
      await query(client, 'START TRANSACTION');
      const result = await work(client);
      await query(client, 'COMMIT');
      return result;
    } catch (error) {
      await query(client, 'ROLLBACK');
      throw error;
    } finally {
      release(client);
    }
  };
}

const pg: Open = (url) => {
  const pool = new (load('pg').Pool)({ connectionString: url });
  const transaction = manualTransaction<any>(
    () => pool.connect(),
    (client, sql) => client.query(sql),
    (client) => client.release(),
  );
  return { transaction, close: () => pool.end() };
};

const postgresJs: Open = (url) => {
  const sql = load('postgres').default(url);
  return { transaction: (work) => sql.begin(work), close: () => sql.end() };
};

const mysql2: Open = (url) => {
  const pool = load('mysql2/promise').createPool(url);
  const transaction = manualTransaction<any>(
    () => pool.getConnection(),
    (connection, sql) => connection.query(sql),
    (connection) => connection.release(),
  );
  return { transaction, close: () => pool.end() };
};

const mysql2WithCallbacks: Open = (url) => {
  const pool = load('mysql2').createPool(url);
  const transaction = manualTransaction<any>(
    () =>
      new Promise((resolve, reject) =>
        pool.getConnection((error: unknown, c: unknown) => (error ? reject(error) : resolve(c))),
      ),
    (connection, sql) => connection.promise().query(sql),
    (connection) => connection.release(),
  );
  return { transaction, close: () => pool.promise().end() };
};

const typeOrm =
  (type: string): Open =>
  async (url) => {
    const source = await new (load('typeorm').DataSource)({ type, url }).initialize();
    return { transaction: (work) => source.transaction(work), close: () => source.destroy() };
  };

const prisma =
  (provider: string, adapterFor: (url: string) => unknown): Open =>
  (url) => {
    const client = new (load(`.prisma/${provider}`).PrismaClient)({ adapter: adapterFor(url) });
    const longTimeouts = { maxWait: 120_000, timeout: 120_000 };
    return { transaction: (work) => client.$transaction(work, longTimeouts), close: () => client.$disconnect() };
  };

const prisma8: Open = (url) => {
  const db = prisma8Client(url);
  return { transaction: (work) => db.transaction(work), close: () => db.close() };
};

const drizzle =
  (driver: string, connectionOf = (url: string): unknown => url): Open =>
  (url) => {
    const db = load(`drizzle-orm/${driver}`).drizzle(connectionOf(url));
    return { transaction: (work) => db.transaction(work), close: () => (db.$client.promise?.() ?? db.$client).end() };
  };

const kysely =
  (dialect: string, pool: (url: string) => unknown): Open =>
  (url) => {
    const kyselyModule = load('kysely');
    const db = new kyselyModule.Kysely({ dialect: new kyselyModule[dialect]({ pool: pool(url) }) });
    return { transaction: (work) => db.transaction().execute(work), close: () => db.destroy() };
  };

const knex =
  (client: string): Open =>
  (url) => {
    const db = load('knex')({ client, connection: url });
    return { transaction: (work) => db.transaction(work), close: () => db.destroy() };
  };

const sequelize: Open = (url) => {
  const db = new (load('sequelize').Sequelize)(url, { logging: false });
  return { transaction: (work) => db.transaction(work), close: () => db.close() };
};

const mikroOrm =
  (packageName: string): Open =>
  async (url) => {
    const dbName = new URL(url).pathname.slice(1);
    const options = { clientUrl: url, dbName, entities: [], discovery: { warnWhenNoEntities: false } };
    const orm = await load(`@mikro-orm/${packageName}`).MikroORM.init(options);
    return { transaction: (work) => orm.em.fork().transactional(work), close: () => orm.close() };
  };

/** The functions that open each ORM, by database name and ORM name. */
export const ORMS: Readonly<Record<string, Readonly<Record<string, Open>>>> = {
  PostgreSQL: {
    pg,
    'postgres.js': postgresJs,
    TypeORM: typeOrm('postgres'),
    Prisma: prisma('postgresql', (url) => new (load('@prisma/adapter-pg').PrismaPg)({ connectionString: url })),
    'Prisma 8': prisma8,
    Drizzle: drizzle('node-postgres'),
    'Drizzle on postgres.js': drizzle('postgres-js', (url) => ({ client: load('postgres').default(url) })),
    Kysely: kysely('PostgresDialect', (url) => new (load('pg').Pool)({ connectionString: url })),
    Knex: knex('pg'),
    Sequelize: sequelize,
    MikroORM: mikroOrm('postgresql'),
  },
  [MYSQL_PRODUCT]: {
    'mysql2/promise': mysql2,
    mysql2: mysql2WithCallbacks,
    TypeORM: typeOrm('mysql'),
    Prisma: prisma(
      'mysql',
      (url) =>
        new (load('@prisma/adapter-mariadb').PrismaMariaDb)(
          `${url.replace('mysql:', 'mariadb:')}${url.includes('?') ? '&' : '?'}acquireTimeout=120000`,
        ),
    ),
    Drizzle: drizzle('mysql2'),
    Kysely: kysely('MysqlDialect', (url) => load('mysql2').createPool(url)),
    Knex: knex('mysql2'),
    Sequelize: sequelize,
    MikroORM: mikroOrm('mysql'),
  },
};
