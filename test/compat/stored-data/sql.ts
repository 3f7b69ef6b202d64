// The tables and rows that releases have stored in PostgreSQL and MySQL. Do not change them: add rows if a format changes.
import { startMariaDb } from '../../support/servers/mariadb';
import { startPostgres } from '../../support/servers/postgres';
import { FUTURE, HOLDER, PAST, type StoredData, TOKEN, WAITER } from './values';

const LABEL = '50%25%20off';
const NO_LIMIT = 2_147_483_647;
const LONG_NAME = `K%C3%B6ln%20${'x'.repeat(164)}~a833de70aa46c5544a61799503851b24e07519b6d4e68cebad07ce1e17cf3c20`;

/** The columns of `ROWS` after the key. */
const COLUMNS = 'holder, expires_at, fence, version, label, used_at';

/** The rows that both databases have. A record of `once` or of a job has its time in the column `version`. */
const ROWS = `
  ('lease:nestlock:order', NULL, 0, ${TOKEN}, ${PAST}, NULL, ${FUTURE}),

  ('done:nestlock:invoice', NULL, ${FUTURE}, 0, ${PAST}, NULL, ${FUTURE}),
  ('done:nestlock:${LONG_NAME}', NULL, ${FUTURE}, 0, ${PAST}, NULL, ${FUTURE}),
  ('done:nestlock:report', NULL, ${FUTURE}, 0, 1699930800000000, NULL, ${FUTURE}),
  ('done:nestlock:cleanup', NULL, ${FUTURE}, 0, 1699930800443000, NULL, ${FUTURE}),

  ('lease:nestlock:export', '${HOLDER}', ${FUTURE}, ${TOKEN}, ${PAST}, '${LABEL}', ${PAST}),
  ('lease:nestlock:import', '${HOLDER}', ${FUTURE}, ${TOKEN}, 0, '${LABEL}', ${PAST}),
  ('lease:nestlock:unlabelled', '${HOLDER}', ${FUTURE}, ${TOKEN}, ${PAST}, NULL, ${PAST})`;

/** The column `shared` of further rows, by key. */
type SharedEntries = Record<string, Record<string, (string | number)[]>>;

/**
 * A holder is [expiry, permits, label], and the first build stored no label. A waiter's mark has the negated start of its wait in place of
 * the permits. The mark's expiry is its first value (an early build of 0.1.0), its last value, or both (a long wait, up to 0.4.4).
 */
const POSTGRES_SHARED: SharedEntries = {
  readers: { [HOLDER]: [FUTURE, 2, LABEL] },
  'unlabelled-readers': { [HOLDER]: [FUTURE, 2] },
  'expiry-first': { [HOLDER]: [FUTURE, NO_LIMIT, LABEL], [WAITER]: [FUTURE, -PAST, 'writer'] },
  'expiry-last': { [HOLDER]: [FUTURE, NO_LIMIT, LABEL], [WAITER]: [0, -PAST, 'writer', FUTURE] },
  'expiry-twice': { [HOLDER]: [FUTURE, NO_LIMIT, LABEL], [WAITER]: [FUTURE, -PAST, 'writer', FUTURE] },
};

/** In MySQL, each entry also has its ID as the third value. */
const MYSQL_SHARED: SharedEntries = {
  readers: { [HOLDER]: [FUTURE, 2, HOLDER, LABEL] },
  'unlabelled-readers': { [HOLDER]: [FUTURE, 2, HOLDER] },
  'expiry-first': { [HOLDER]: [FUTURE, NO_LIMIT, HOLDER, LABEL], [WAITER]: [FUTURE, -PAST, WAITER, 'writer'] },
  'expiry-last': { [HOLDER]: [FUTURE, NO_LIMIT, HOLDER, LABEL], [WAITER]: [0, -PAST, WAITER, 'writer', FUTURE] },
  'expiry-twice': { [HOLDER]: [FUTURE, NO_LIMIT, HOLDER, LABEL], [WAITER]: [FUTURE, -PAST, WAITER, 'writer', FUTURE] },
};

const POSTGRES_TABLE = `
  CREATE TABLE nestlock (
    key text COLLATE "C" PRIMARY KEY,
    holder text,
    shared jsonb,
    expires_at bigint NOT NULL DEFAULT 0,
    fence bigint NOT NULL DEFAULT 0,
    version bigint NOT NULL DEFAULT 0,
    awaited boolean NOT NULL DEFAULT false,
    label text,
    used_at bigint NOT NULL
  )`;

const MYSQL_TABLE = `
  CREATE TABLE nestlock (
    \`key\` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    holder VARCHAR(36) CHARACTER SET ascii COLLATE ascii_bin,
    shared JSON,
    expires_at BIGINT NOT NULL DEFAULT 0,
    fence BIGINT NOT NULL DEFAULT 0,
    version BIGINT NOT NULL DEFAULT 0,
    label VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    used_at BIGINT NOT NULL
  ) ENGINE = InnoDB`;

function insertShared(keyColumn: string, entries: SharedEntries): string {
  const rows = Object.entries(entries).map(
    ([key, shared]) => `('lease:nestlock:${key}', '${JSON.stringify(shared)}', ${FUTURE}, ${PAST}, ${PAST})`,
  );
  return `INSERT INTO nestlock (${keyColumn}, shared, expires_at, fence, used_at) VALUES ${rows.join(', ')}`;
}

/** @param schema - an early build of 0.1.0 kept its table in the schema "nestlock", without a view in "public" */
export async function startPostgresWithData(schema: 'public' | 'nestlock'): Promise<StoredData> {
  const server = await startPostgres();

  const statements = [
    `CREATE SCHEMA IF NOT EXISTS ${schema}`,
    `SET search_path = ${schema}`,
    POSTGRES_TABLE,
    `INSERT INTO nestlock (key, ${COLUMNS}) VALUES ${ROWS}`,
    insertShared('key', POSTGRES_SHARED),
    "UPDATE nestlock SET awaited = true WHERE key LIKE '%:expiry-%'",

    // The strategy "transaction" takes its tokens from the sequence.
    `INSERT INTO nestlock (key, version, used_at) VALUES ('transaction:nestlock:account', ${PAST}, ${FUTURE})`,
    `CREATE SEQUENCE nestlock_fence START ${PAST}`,
    `SELECT setval('nestlock_fence', ${TOKEN})`,
  ];
  await server.query(statements.join(';'));
  return server;
}

export async function startMariaDbWithData(): Promise<StoredData> {
  const server = await startMariaDb();

  await server.query(MYSQL_TABLE);
  await server.query(`INSERT INTO nestlock (\`key\`, ${COLUMNS}) VALUES ${ROWS}`);
  await server.query(insertShared('`key`', MYSQL_SHARED));

  // The strategy "transaction" takes its tokens from the row.
  await server.query(
    `INSERT INTO nestlock (\`key\`, fence, version, used_at) VALUES ('transaction:nestlock:account', ${TOKEN}, ${PAST}, ${FUTURE})`,
  );
  return server;
}
