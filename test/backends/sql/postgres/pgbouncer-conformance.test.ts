import { lockBackendCases } from '../../../../lib/testing';
import { type PgBouncerServer, startPgBouncer } from '../../../support/servers/pgbouncer';
import { startPostgres, type PostgresServer } from '../../../support/servers/postgres';
import { expectNothingLeft, runCaseOn, POSTGRES } from '../harness';
import { essentials } from '../../../support/conformance/case-samples';

describe('postgres, strategy lease, through PgBouncer in transaction mode', () => {
  let postgres: PostgresServer;
  let bouncer: PgBouncerServer;

  beforeAll(async () => {
    postgres = await startPostgres();
    bouncer = await startPgBouncer(postgres, { mode: 'transaction' });
  });
  afterAll(async () => {
    await bouncer?.stop();
    await postgres?.stop();
  });

  const server = () => ({
    host: bouncer.host,
    port: bouncer.port,
    url: bouncer.url,
    stop: () => bouncer.stop(),
    query: (sql: string) => postgres.query(sql),
  });

  for (const { name, run } of essentials(lockBackendCases(POSTGRES.capabilities.lease))) {
    test.concurrent(name, () => runCaseOn(POSTGRES, server(), 'lease', run, { notifications: false }));
  }

  test('no lease is left', () => expectNothingLeft({ ...POSTGRES, connections: 'SELECT 1 WHERE false' }, server()));
});
