// Runs the release with both locks from "Change the strategy of a key" beside the releases before and after it.
import { setTimeout as sleep } from 'node:timers/promises';
import { DataSource } from 'typeorm';
import { boot, closeLater, gate } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { loadLedgerModules } from './ledger-modules';
import { example } from './pages';
import { run } from './run';

const LEASE = 'this.leases.run(`account:${id}`, () => this.depositInTransaction(id))';
const WITHIN = 'await this.ledger.acquireWithin(tx, `account:${id}`);';

const ONE_LOCK = {
  'only the lease': { [WITHIN]: '' },
  'only the transaction lock': { [LEASE]: 'this.depositInTransaction(id)' },
};

/** Delays the commits that nestlock sends, which TypeORM's subscribers do not see. */
const SLOW_COMMIT = `
  CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER pause AFTER UPDATE ON account INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pause()`;

let isWriting = gate();

/** Reports the write of a deposit, and delays its commit. A slow commit exposes a lock that ends too early. */
async function beforeQuery({ query }: { query: string }): Promise<void> {
  if (query.startsWith('UPDATE')) isWriting.open();
  if (query === 'COMMIT') await sleep(200);
}

describe.each([
  { type: 'postgres', start: startPostgres },
  { type: 'mysql', start: startMariaDb },
] as const)('in $type', ({ type, start }) => {
  const BOTH_LOCKS = {
    "the page's code": {},
    'two decorators': {
      [LEASE]: 'this.depositInTransaction(id)',
      [WITHIN]: '',
      'import { InjectLockService,': `import { managerOf } from 'nestlock/${type}'; import { DistributedLock, InjectLockService,`,
      'async deposit(':
        "@DistributedLock('account:{id}') @DistributedLock('account:{id}', { instance: 'ledger' }) async deposit(",
      'this.dataSource.transaction': 'managerOf(this.ledger.current(), this.dataSource).transaction',
    },
  };
  let server: { url: string; query(sql: string): Promise<object[]>; stop(): Promise<void> };

  beforeAll(async () => {
    server = await start();
    await server.query('CREATE TABLE account AS SELECT 7 AS id, 0 AS balance');
    if (type === 'postgres') await server.query(SLOW_COMMIT);
  });
  afterAll(() => server?.stop());

  async function startInstance(replace: Record<string, string>): Promise<{ deposit(id: number): Promise<void> }> {
    const AppModule = await loadLedgerModules(type, server.url);
    const placeholders: Record<string, string> = type === 'mysql' ? { $1: '?', $2: '?' } : {};
    const block = example('sql-data', 'DepositService');
    const { DepositService } = await run(block, { replace: { ...replace, ...placeholders } });

    const source = await new DataSource({ type, url: server.url }).initialize();
    source.subscribers.push({ beforeQuery });
    const providers = [DepositService, { provide: DataSource, useValue: source }];
    const app = await boot({ imports: [AppModule], providers });
    closeLater({ close: () => source.destroy() });
    return app.get(DepositService);
  }

  describe.each(Object.entries(BOTH_LOCKS))('%s', (_, bothLocks) => {
    it.each(Object.entries(ONE_LOCK))('loses no deposit beside an instance with %s', async (_name, oneLock) => {
      await server.query('UPDATE account SET balance = 0');
      const instances = [await startInstance(bothLocks), await startInstance(oneLock)];

      for (let round = 0; round < 4; round++) {
        const [first, second] = instances.reverse();
        isWriting = gate();
        await Promise.all([first!.deposit(7), isWriting.passed.then(() => second!.deposit(7))]);
      }

      expect(await server.query('SELECT balance FROM account')).toEqual([{ balance: 8 }]);
    });
  });
});
