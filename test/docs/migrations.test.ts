import { Migration, Migrator } from '@mikro-orm/migrations';
import { MikroORM } from '@mikro-orm/core';
import { PostgreSqlDriver } from '@mikro-orm/postgresql';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { drizzle } from 'drizzle-orm/node-postgres';
import { migrate } from 'drizzle-orm/node-postgres/migrator';
import knexOf, { type Knex } from 'knex';
import { LockConfigError, LockModule, LockService } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Pool } from 'pg';
import { DataSource, type QueryRunner } from 'typeorm';
import { closeLater, errorOf, moduleOf } from '../nest/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { typeErrors } from './compile';
import { type Block, blockWith, codeWith, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

/** Returns the SQL of a migration that fails if it runs twice. It sleeps, so that the instances overlap. */
const create = (table: string): string[] => [`CREATE TABLE by_${table} (id int)`, 'SELECT pg_sleep(0.2)'];
const TOOLS = ['typeorm', 'knex', 'mikroorm', 'drizzle'];

class ByTypeOrm1700000000000 {
  async up(runner: QueryRunner): Promise<void> {
    for (const sql of create('typeorm')) await runner.query(sql);
  }
  async down(): Promise<void> {}
}

class ByMikroOrm extends Migration {
  override async up(): Promise<void> {
    for (const sql of create('mikroorm')) this.addSql(sql);
  }
}

const knexMigrations = ['knex'];
const knexSource = {
  getMigrations: async () => knexMigrations,
  getMigrationName: (name: string) => name,
  getMigration: async (name: string) => ({
    up: async (knex: Knex) => {
      for (const sql of create(name)) await knex.raw(sql);
    },
    down: async () => undefined,
  }),
};

let server: PostgresServer;
let folder: string;

beforeAll(async () => {
  server = await startPostgres();
  folder = mkdtempSync(join(tmpdir(), 'nestlock-drizzle-'));
  mkdirSync(join(folder, 'meta'));
  const entries = [{ idx: 0, version: '7', when: 1_700_000_000_000, tag: '0000_by_drizzle', breakpoints: true }];
  writeFileSync(join(folder, 'meta/_journal.json'), JSON.stringify({ version: '7', dialect: 'postgresql', entries }));
  writeFileSync(join(folder, '0000_by_drizzle.sql'), create('drizzle').join(';--> statement-breakpoint\n'));
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await server.stop();
});

const page = readPage('docs/guide/migrations.md');
const example = (text: string): Block => blockWith(page.path, text);

interface Variant {
  /** Initialises the `DataSource` in `main.ts`, as the page recommends for applications without `TypeOrmModule`. */
  readonly withoutTypeOrmModule?: boolean;
  /** Makes each tool's initial status check fail, as it does if another instance has just created the same table. */
  readonly failingChecks?: boolean;
}

/** Returns the statements of `main.ts` that migrate, as each row of the page's table changes them. */
function statementsOfOtherOrms(): string {
  const [, ...rows] = page.tables[0]!.rows.map((cells) => cells.map((cell) => cell.replaceAll('`', '')));
  const [statements] = /const hasPending.*?\n {2}}/s.exec(example('src/main.ts').text)!;
  const changed = rows.map(([, hasPending, migrate]) =>
    statements.replace(/await dataSource.*true\)/, hasPending!).replace('() => dataSource.runMigrations()', migrate!),
  );
  return changed.map((each) => `{ ${each} }`).join('\n');
}

/** Runs the guide's `main.ts`, and the statements for the other ORMs in place of `app.listen()`. */
async function runMain(
  AppModule: Type,
  tools: object,
  { withoutTypeOrmModule, failingChecks }: Variant,
): Promise<void> {
  const check = (call: string) => ({ [call]: failingChecks ? 'Promise.reject(new Error())' : call });
  const initialize = codeWith(page.path, 'initialize');
  const main = example('src/main.ts');
  const otherOrms = `const { knex, orm, db, migrate } = require('tools');\n${statementsOfOtherOrms()}`;
  const text = main.text.replace('await app.listen(process.env.PORT ?? 3000);', otherOrms);
  const create = async (module: Type) =>
    closeLater(await NestFactory.create(module, { logger: false, abortOnError: false }));

  await run(
    { ...main, text },
    {
      modules: {
        '@nestjs/core': { NestFactory: { create } },
        './app.module.js': { AppModule },
        tools,
      },
      replace: {
        ...check('dataSource.showMigrations()'),
        ...check('knex.migrate.status()'),
        ...check('orm.migrator.getPending()'),
        ...(withoutTypeOrmModule && { '// initialised by TypeOrmModule': initialize }),
        "'drizzle'": `'${folder}'`,
        'void bootstrap()': 'await bootstrap()',
      },
    },
  );
}

/** Starts one application instance, and runs the guide's migration examples in it. */
async function start(variant: Variant = {}, options: { createTable?: boolean; table?: string } = {}): Promise<void> {
  const { url } = server;
  const dataSource = new DataSource({ type: 'postgres', url, migrations: [ByTypeOrm1700000000000], logging: false });
  const knex = knexOf({ client: 'pg', connection: url, migrations: { migrationSource: knexSource } });
  const orm = await MikroORM.init({
    driver: PostgreSqlDriver,
    clientUrl: url,
    entities: [],
    discovery: { warnWhenNoEntities: false },
    extensions: [Migrator],
    logger: () => undefined,
    migrations: { migrationsList: [{ name: 'ByMikroOrm', class: ByMikroOrm }], snapshot: false },
  });
  const pool = new Pool({ connectionString: url });
  // Ignores the errors of pool connections that are still open when the test server stops.
  pool.on('error', () => undefined);
  const AppModule = moduleOf({
    imports: [LockModule.forRoot({ backend: postgresBackend({ url, commandTimeout: '1m', ...options }) })],
    providers: [
      // `TypeOrmModule` provides an initialised `DataSource`.
      { provide: DataSource, useFactory: () => (variant.withoutTypeOrmModule ? dataSource : dataSource.initialize()) },
    ],
  });
  try {
    await runMain(AppModule, { knex, orm, db: drizzle(pool), migrate }, variant);
  } finally {
    await Promise.all([dataSource.isInitialized && dataSource.destroy(), knex.destroy(), orm.close(), pool.end()]);
  }
}

test("the table's code compiles", () => {
  const text = `import type { MikroORM } from '@mikro-orm/core';
    import type { NodePgDatabase } from 'drizzle-orm/node-postgres';
    import { migrate } from 'drizzle-orm/node-postgres/migrator';
    import type { Knex } from 'knex';
    import type { LockService } from 'nestlock';

    export async function migrateAll(locks: LockService, knex: Knex, orm: MikroORM, db: NodePgDatabase) {
      ${statementsOfOtherOrms()}
    }`;
  expect(typeErrors([{ ...example('src/main.ts'), text }])).toEqual([]);
});

test('three instances that start at once all succeed, with each tool, and run each migration once', async () => {
  await Promise.all([start(), start(), start({ withoutTypeOrmModule: true })]);
  // Simulates a later deployment of the application, which has no new migrations.
  await Promise.all([start(), start({ withoutTypeOrmModule: true }), start({ failingChecks: true })]);
  expect(await migrated()).toEqual([...TOOLS].sort());
});

test('the next release starts after an instance was killed while it migrated with Knex', async () => {
  await server.query('UPDATE knex_migrations_lock SET is_locked = 1');
  knexMigrations.push('knex_later');
  await Promise.all([start(), start()]);
  expect(await migrated()).toContain('knex_later');
});

test('with createTable: false, the lock fails while its table is missing', async () => {
  await expect(start({}, { createTable: false, table: 'missing' })).rejects.toThrow(LockConfigError);
});

// The tests in together/ run the same migration under a lease.
test("with the strategy 'transaction', CREATE INDEX CONCURRENTLY is blocked by the instance that waits", async () => {
  const { IndexPurchases1700000001000 } = await run(example('CREATE INDEX CONCURRENTLY'));
  await server.query('CREATE TABLE purchase ("productId" text)');
  const startInstance = () => {
    const backend = postgresBackend({ url: server.url, strategy: 'transaction', commandTimeout: '1m' });
    return closeLater(new LockService({ backend, ttl: '3m', waitTimeout: Infinity }));
  };
  const blocked = (event: string) => async () => {
    const sessions = await server.query('SELECT FROM pg_stat_activity WHERE wait_event = $1', [event]);
    return sessions.length > 0;
  };
  const giveUp = new AbortController();

  const lock = await startInstance().acquire('migrations');
  const waiter = errorOf(startInstance().acquire('migrations', { signal: giveUp.signal }));
  await until('the second instance waits for the lock', blocked('transactionid'));
  const migration = new IndexPurchases1700000001000().up(server);
  await until('the migration waits for the second instance', blocked('virtualxid'));

  giveUp.abort();
  await waiter;
  await expect(migration).resolves.toBeUndefined();
  await lock.release();
});

/** Returns the names of the migrations whose tables exist. */
async function migrated(): Promise<string[]> {
  const tables = await server.query<{ name: string }>(
    `SELECT substr(tablename, 4) AS name FROM pg_tables WHERE tablename LIKE 'by\\_%'`,
  );
  return tables.map(({ name }) => name).sort();
}

expectAllToHaveRun('migrations');
