import { Migration, Migrator } from '@mikro-orm/migrations';
import { MikroORM } from '@mikro-orm/core';
import { PostgreSqlDriver } from '@mikro-orm/postgresql';
import { NestFactory } from '@nestjs/core';
import { drizzle } from 'drizzle-orm/node-postgres';
import knexOf, { type Knex } from 'knex';
import { LockModule } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Pool } from 'pg';
import { DataSource, type QueryRunner } from 'typeorm';
import { moduleOf } from '../nest/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

/** Returns the SQL of a migration that fails if it runs twice. It sleeps, so that the other instances start while it runs. */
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
const [block] = page.blocks.filter(({ lang }) => lang === 'ts');

/** The replacement that the page recommends for applications without `TypeOrmModule`. */
const withoutTypeOrmModule = {
  [/const dataSource = .*/.exec(block!.text)![0]]: page.codes.find(({ code }) => /initialize/.test(code))!.code,
};

/** The method of MikroORM 6, which the example names in a comment. */
const forMikroOrm6 = { 'migrator.getPending()': `migrator.${/version 6: (.*)/.exec(block!.text)![1]}` };

/** Makes each tool's initial status check fail, as it does if another instance has just created the same table. */
const failingStatusChecks = Object.fromEntries(
  ['dataSource.showMigrations()', 'knex.migrate.status()', 'migrator.getPending()'].map((look) => [
    look,
    `Promise.reject(new Error('${look}'))`,
  ]),
);

/** Starts one application instance, and runs the guide's migration example in it. */
async function start(replace: Record<string, string> = {}): Promise<void> {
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
  const app = await NestFactory.create(
    moduleOf({
      imports: [LockModule.forRoot({ backend: postgresBackend({ url, commandTimeout: '1m' }) })],
      providers: [
        { provide: MikroORM, useValue: orm },
        // Provides an initialised `DataSource`, as `TypeOrmModule` does.
        ...(replace === withoutTypeOrmModule
          ? []
          : [{ provide: DataSource, useFactory: () => dataSource.initialize() }]),
      ],
    }),
    { logger: false, abortOnError: false },
  );
  try {
    const context = { app, knex, db: drizzle(pool), dataSource };
    await run(block!, { context, replace: { "'drizzle'": `'${folder}'`, ...forMikroOrm6, ...replace } });
  } finally {
    await app.close();
    await Promise.all([dataSource.isInitialized && dataSource.destroy(), knex.destroy(), orm.close(), pool.end()]);
  }
}

test('three instances that start at once all succeed, with each tool, and run each migration once', async () => {
  await Promise.all([start(), start(), start(withoutTypeOrmModule)]);
  // Simulates a later deployment of the application, which has no new migrations.
  await Promise.all([start(), start(withoutTypeOrmModule), start(failingStatusChecks)]);
  expect(await migrated()).toEqual([...TOOLS].sort());
});

test('the next release starts after an instance was killed while it migrated with Knex', async () => {
  await server.query('UPDATE knex_migrations_lock SET is_locked = 1');
  knexMigrations.push('knex_later');
  await Promise.all([start(), start()]);
  expect(await migrated()).toContain('knex_later');
});

/** Returns the names of the migrations whose tables exist. */
async function migrated(): Promise<string[]> {
  const tables = await server.query<{ name: string }>(
    `SELECT substr(tablename, 4) AS name FROM pg_tables WHERE tablename LIKE 'by\\_%'`,
  );
  return tables.map(({ name }) => name).sort();
}

expectAllToHaveRun('migrations');
