import type { ModuleMetadata } from '@nestjs/common';
import { boot, closeLater, lockModule } from '../../../nest/support';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres';
import { until } from '../../../support/servers/until';
import { DATABASES, type Row } from '../databases';
import type { AmbientLibrary } from './ambient-libraries';

const POSTGRES = DATABASES[0]!;

/** The trigger runs during the commit. It waits while the test holds an advisory lock, and rejects a negative balance. */
const SCHEMA = `
  CREATE TABLE account AS SELECT 0 AS balance;
  CREATE FUNCTION check_account() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
      PERFORM pg_advisory_xact_lock_shared(1);
      IF NEW.balance < 0 THEN RAISE 'The balance is negative.'; END IF;
      RETURN NULL;
    END $$;
  CREATE CONSTRAINT TRIGGER check_account AFTER UPDATE ON account
    INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION check_account()`;

type Query = (sql: string) => Promise<Row[]>;

/** An account in PostgreSQL, whose commits a test can delay. */
export class Account {
  server!: PostgresServer;

  /** Reads the balance, and then writes it. Without a lock until the commit, this loses updates. */
  async add(query: Query, amount = 1): Promise<void> {
    const [row] = await query('SELECT balance FROM account');
    await query(`UPDATE account SET balance = ${Number(row!['balance']) + amount}`);
  }

  async balance(): Promise<unknown> {
    const [row] = await this.server.query('SELECT balance FROM account');
    return row!['balance'];
  }

  /**
   * Makes a call, and a second one during its commit. That commit continues when the second call waits: for the lock, or
   * for the row, which it has then read too early.
   *
   * @param waitsForLock - returns a promise that resolves when a call waits for a lease
   */
  async callTwice(call: () => Promise<unknown>, waitsForLock?: () => Promise<void>): Promise<void> {
    const pool = POSTGRES.pool(this.server.url, 1);
    const blocker = await pool.connect();
    await blocker.query('SELECT pg_advisory_lock(1)');

    const calls: Promise<unknown>[] = [];
    let hasSettled = false;
    const startCall = (): void => {
      const started = call();
      calls.push(started);
      void Promise.allSettled([started]).then(() => (hasSettled = true));
    };

    try {
      startCall();
      await until('the first commit', async () => hasSettled || (await this.#blocked()) === 1);

      let isWaiting = false;
      void waitsForLock?.().then(() => (isWaiting = true));
      startCall();
      await until('the wait of the second call', async () => hasSettled || isWaiting || (await this.#blocked()) === 2);
    } finally {
      blocker.release();
      await pool.end();
    }
    await Promise.all(calls);
  }

  async #blocked(): Promise<number> {
    const statements = await this.server.query(POSTGRES.blocked);
    return statements.length;
  }

  /** Opens the library on this server, and closes it after the test. */
  async open(library: (url: string) => Promise<AmbientLibrary>): Promise<AmbientLibrary> {
    return closeLater(await library(this.server.url));
  }
}

/** Starts PostgreSQL for the tests of the current file. Each test begins with a balance of 0. */
export function useAccount(): Account {
  const account = new Account();
  beforeAll(async () => {
    account.server = await startPostgres();
    await account.server.query(SCHEMA);
  });
  beforeEach(() => account.server.query('UPDATE account SET balance = 0'));
  afterAll(() => account.server?.stop());
  return account;
}

/** Boots an application with the library, and with leases in memory. */
export function bootWith(library: AmbientLibrary, { imports = [], providers = [] }: ModuleMetadata) {
  return boot({
    imports: [lockModule({ ttl: '10m', waitTimeout: '5m' }), ...(library.imports ?? []), ...imports],
    providers: [...(library.providers ?? []), ...providers],
  });
}
