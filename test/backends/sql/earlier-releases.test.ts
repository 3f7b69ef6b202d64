import { startMariaDb, type MariaDbServer } from '../../support/servers/mariadb';
import { startPostgres, type PostgresServer } from '../../support/servers/postgres';
import { load } from '../../compat/load';
import { describeLeases } from '../../compat/leases';
import { join } from '../../compat/service';
import { describeTransactions } from '../../compat/transactions';

const LONG_TIMEOUT = { commandTimeout: '20s' };

describe('PostgreSQL', () => {
  let server: PostgresServer;
  beforeAll(async () => {
    server = await startPostgres();
  });
  afterAll(() => server.stop());
  describeLeases(async (version) => {
    const { postgresBackend } = await load(version, 'nestlock/postgres');
    return join(version, postgresBackend({ ...LONG_TIMEOUT, url: server.url }));
  });
  describeTransactions(async (version) => {
    const { postgresBackend } = await load(version, 'nestlock/postgres');
    return join(version, postgresBackend({ ...LONG_TIMEOUT, url: server.url, strategy: 'transaction' }));
  });
});

describe('MariaDB', () => {
  let server: MariaDbServer;
  beforeAll(async () => {
    server = await startMariaDb();
  });
  afterAll(() => server.stop());
  // A reader polls for the lock in MariaDB. On a busy machine, it can miss every gap between the writers of one round.
  describeLeases(
    async (version) => {
      const { mysqlBackend } = await load(version, 'nestlock/mysql');
      return join(version, mysqlBackend({ ...LONG_TIMEOUT, url: server.url }));
    },
    { starvedRounds: 1 },
  );
  describeTransactions(async (version) => {
    const { mysqlBackend } = await load(version, 'nestlock/mysql');
    return join(version, mysqlBackend({ ...LONG_TIMEOUT, url: server.url, strategy: 'transaction' }));
  });
});
