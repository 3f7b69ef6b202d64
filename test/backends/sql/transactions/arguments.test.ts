// A locked method that receives an open transaction of a real library is refused. Its other objects are not.
import { DistributedLock } from 'nestlock';
import { useServer } from '../../../advice/support';
import { around } from '../../../nest/fake-transactions';
import { boot, closeLater, lockModule } from '../../../nest/support';
import { installOrms, load } from '../../../support/orms/install';
import { type Orm, ORMS } from '../../../support/orms/orms';
import { prisma8Client } from '../../../support/orms/prisma8';
import { startPostgres } from '../../../support/servers/postgres';

const REFUSAL = { code: 'LOCK_CONFIG', message: expect.stringContaining('inside an open transaction') };

type Work = (savepoint: unknown) => Promise<unknown>;

/** How each library runs work in a savepoint. */
const SAVEPOINTS: [string, (tx: any, work: Work) => Promise<unknown>][] = [
  ['postgres.js', (tx, work) => tx.savepoint(work)],
  ['TypeORM', (tx, work) => tx.transaction(work)],
  ['Prisma', (tx, work) => tx.$transaction(work)],
  ['Prisma 8', (tx, work) => tx.transaction(work)],
  ['Drizzle', (tx, work) => tx.transaction(work)],
  ['Knex', (tx, work) => tx.transaction(work)],
  ['Sequelize', (tx, work) => tx.sequelize.transaction({ transaction: tx }, work)],
  ['MikroORM', (tx, work) => tx.transactional(work)],
];

/** Calls the method with the transaction that its second argument begins. */
const InTransaction = around((call, [outerTx, begin]) => begin(outerTx, call));

class Accounts {
  @DistributedLock('account')
  async deposit(_given: unknown) {
    return 'ran';
  }

  @InTransaction
  @DistributedLock('account')
  async belowTransaction(_tx: unknown, _begin: (tx: unknown, work: Work) => Promise<unknown>) {
    return 'ran';
  }
}

const postgres = useServer(startPostgres);
let accounts: Accounts;

beforeAll(installOrms);

beforeEach(async () => {
  const app = await boot({ imports: [lockModule({ ttl: '10m' })], providers: [Accounts] });
  accounts = app.get(Accounts);
});

async function open(name: string): Promise<Orm> {
  return closeLater(await ORMS['PostgreSQL']![name]!(postgres().url));
}

describe('an open transaction', () => {
  it.each(Object.keys(ORMS['PostgreSQL']!))('of %s is refused as an argument, and in options', async (name) => {
    const orm = await open(name);

    await orm.transaction(async (tx) => {
      await expect(accounts.deposit(tx)).rejects.toMatchObject(REFUSAL);
      await expect(accounts.deposit({ transaction: tx })).rejects.toMatchObject(REFUSAL);
    });
  });

  it('of TypeORM is refused as a query runner, and as a repository', async () => {
    const { DataSource, EntitySchema } = load('typeorm');
    const Row = new EntitySchema({ name: 'Row', columns: { id: { type: 'int', primary: true } } });
    const source = await new DataSource({ type: 'postgres', url: postgres().url, entities: [Row] }).initialize();
    closeLater({ close: () => source.destroy() });

    await source.transaction(async (manager: any) => {
      await expect(accounts.deposit(manager.queryRunner)).rejects.toMatchObject(REFUSAL);
      await expect(accounts.deposit(manager.getRepository(Row))).rejects.toMatchObject(REFUSAL);
      expect(await accounts.deposit(source.getRepository(Row))).toBe('ran');
    });
  });

  it.each(Object.keys(ORMS['PostgreSQL']!))('of %s is accepted from a decorator above the lock', async (name) => {
    const orm = await open(name);

    expect(await accounts.belowTransaction(undefined, (_, work) => orm.transaction(work))).toBe('ran');
  });
});

describe.each(SAVEPOINTS)('a savepoint of %s', (name, savepoint) => {
  it('is refused, also from a decorator above the lock', async () => {
    const orm = await open(name);

    await orm.transaction(async (tx) => {
      await expect(savepoint(tx, (inner) => accounts.deposit(inner))).rejects.toMatchObject(REFUSAL);
      await expect(accounts.belowTransaction(tx, savepoint)).rejects.toMatchObject(REFUSAL);
    });
  });
});

describe.each(['pg', 'TypeORM', 'Prisma 8', 'Knex', 'Sequelize', 'MikroORM'])('an ended transaction of %s', (name) => {
  it.each(['commit', 'rollback'])('is accepted after a %s', async (ending) => {
    const orm = await open(name);
    let ended: unknown;
    const transaction = orm.transaction(async (tx) => {
      ended = tx;
      if (ending === 'rollback') throw new Error('Roll back');
    });
    await Promise.allSettled([transaction]);

    expect(ended).toBeDefined();
    expect(await accounts.deposit({ tx: ended })).toBe('ran');
  });
});

it.each(['commit', 'rollback'])('a controlled transaction of Kysely is refused only until its %s', async (ending) => {
  const { Kysely, PostgresDialect } = load('kysely');
  const pool = new (load('pg').Pool)({ connectionString: postgres().url });
  const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) });
  closeLater({ close: () => kysely.destroy() });

  const transaction = await kysely.startTransaction().execute();
  try {
    await expect(accounts.deposit(transaction)).rejects.toMatchObject(REFUSAL);
  } finally {
    await transaction[ending]().execute();
  }
  expect(await accounts.deposit(transaction)).toBe('ran');
});

it('the ordinary clients of the libraries are accepted', async () => {
  const { url } = postgres();
  const { Kysely, PostgresDialect } = load('kysely');
  const adapter = new (load('@prisma/adapter-pg').PrismaPg)({ connectionString: url });
  const prisma = new (load('.prisma/postgresql').PrismaClient)({ adapter });
  const pool = new (load('pg').Pool)({ connectionString: url });
  const source = new (load('typeorm').DataSource)({ type: 'postgres', url });
  const mikroOrmOptions = { clientUrl: url, entities: [], discovery: { warnWhenNoEntities: false } };
  const mikroOrm = closeLater(await load('@mikro-orm/postgresql').MikroORM.init(mikroOrmOptions));

  // These clients connect only for their first statement, so they need not be closed.
  const clients = {
    Prisma: prisma,
    'Prisma with an extension': prisma.$extends({}),
    'Prisma 8': prisma8Client(url),
    Drizzle: load('drizzle-orm/node-postgres').drizzle(pool),
    Kysely: new Kysely({ dialect: new PostgresDialect({ pool }) }),
    Knex: load('knex')({ client: 'pg', connection: url, pool: { min: 0 } }),
    Sequelize: new (load('sequelize').Sequelize)(url, { logging: false }),
    'a DataSource': source,
    'its manager': source.manager,
    'its query runner': source.createQueryRunner(),
    "MikroORM's global entity manager": mikroOrm.em,
    'its fork': mikroOrm.em.fork(),
    'a pool of pg': pool,
    'postgres.js': load('postgres').default(url),
  };

  const refused: string[] = [];
  for (const [name, client] of Object.entries(clients)) {
    await accounts.deposit(client).catch(() => refused.push(name));
  }
  expect(refused).toEqual([]);
});
