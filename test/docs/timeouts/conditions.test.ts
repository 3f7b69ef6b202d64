// Tests each condition of "Disconnects and timeouts": the page's code keeps the data intact, and code that breaks the condition does not.
import { contended, gate } from '../../nest/support';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { startProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { type Bank, type Database, KEY, openTables, PAGE_LIMIT, startBank, type Tables } from './bank';

const METHOD = "async deposit(@Param('id', ParseIntPipe) id: number): Promise<void>";
const INSERT = "tx.query('INSERT INTO deposit (account_id) VALUES ($1)', [id])";

let server: PostgresServer;
let database: Database;
let tables: Tables;

beforeAll(async () => {
  server = await startPostgres();
  database = { type: 'postgres', url: server.url };
  tables = await openTables(database);
});
beforeEach(() => tables.reset());
afterAll(async () => {
  await tables?.source.destroy();
  await server?.stop();
});

/** Lets a request time out between its read and its writes. Returns a function that lets its method finish. */
async function timeOut(bank: Bank): Promise<() => Promise<unknown>> {
  const resumed = gate();
  const hasRead = bank.before('UPDATE', () => resumed.passed);
  const response = bank.deposit();
  await hasRead;
  bank.scheduler.flush();
  expect(await response).toBe(408);

  return () => {
    resumed.open();
    return bank.untilIdle();
  };
}

it('a request that has received 408 commits before another instance reads', async () => {
  const finish = await timeOut(await startBank(database));
  const other = await startBank(database);

  const isWaiting = contended(`nestlock:${KEY}`);
  const response = other.deposit();
  await Promise.race([isWaiting, response]);
  await finish();

  expect(await response).toBe(201);
  expect(await tables.totals()).toEqual({ balance: 2, deposits: 2 });
});

it.each([
  { hasTransactionLock: true, balance: 2 },
  { hasTransactionLock: false, balance: 1 },
])(
  'after a lost lease, two deposits add $balance (acquireWithin: $hasTransactionLock)',
  async ({ balance, ...options }) => {
    const finish = await timeOut(await startBank(database, options));
    const other = await startBank(database, options);
    const waiters = () => tables.source.query("SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'");
    await other.locks.free(KEY); // as if the ttl had passed

    let hasResponded = false;
    const response = other.deposit().finally(() => (hasResponded = true));
    await until('a response or a waiter', async () => hasResponded || (await waiters()).length > 0);
    await Promise.all([finish(), response]);

    expect(await tables.totals()).toEqual({ balance, deposits: 2 });
  },
);

it('a disconnect cancels the wait for the lock', async () => {
  const bank = await startBank(database);
  const other = await startBank(database);
  const countWaiters = async () => (await other.locks.inspect(KEY)).waiters;

  await other.locks.run(KEY, async () => {
    const client = new AbortController();
    const response = bank.deposit(client.signal);
    await until('a waiter', countWaiters);
    client.abort();
    await expect(response).rejects.toThrow('aborted');
    await until('no waiter', async () => (await countWaiters()) === 0, 60_000);
  });

  await bank.untilIdle();
  expect(await tables.totals()).toEqual({ balance: 0, deposits: 0 });
});

it.each([
  { options: "{ scope: 'method', once: '1d' }", runs: 1 },
  { options: "{ once: '1d' }", runs: 2 },
])('with $options, a request and its retry run $runs time(s)', async ({ options, runs }) => {
  const replace = { "{ scope: 'method' }": options };
  const other = await startBank(database, { replace });
  await other.locks.forget(KEY);
  const finish = await timeOut(await startBank(database, { replace }));
  await finish();

  await other.deposit();

  expect(await tables.totals()).toEqual({ balance: runs, deposits: runs });
});

it('an Observable around the transaction loses an update', async () => {
  const replace = {
    "scope: 'method'": "scope: 'method', returns: 'observable'",
    [METHOD]: "deposit(@Param('id') id: string) { return require('rxjs').defer(() => this.work(id)); } async work(id)",
  };
  const finish = await timeOut(await startBank(database, { replace }));
  const other = await startBank(database);

  await other.deposit();
  await finish();

  expect(await tables.totals()).toEqual({ balance: 1, deposits: 2 });
});

/** Returns replacements that call the locked method in an open transaction, which it receives as `argument`. */
function inOpenTransaction(argument: string, transaction: string): Record<string, string> {
  return {
    "@Post(':id/deposits')": `@Post(':id/deposits') route() { return this.dataSource.transaction((tx) => this.deposit(7, ${argument})); }`,
    [METHOD]: 'async deposit(id, outer)',
    'await this.dataSource.transaction': `await ${transaction}.transaction`,
  };
}

it('a transaction that is already open is refused if nestlock sees it', async () => {
  const bank = await startBank(database, { replace: inOpenTransaction('tx', 'outer') });

  expect(await bank.deposit()).toBe(500);
  expect(await tables.totals()).toEqual({ balance: 0, deposits: 0 });
});

it('a transaction that is already open loses an update if a closure hides it', async () => {
  const replace = inOpenTransaction('() => tx', 'outer()');
  const bank = await startBank(database, { replace });
  const other = await startBank(database);
  const otherHasRead = other.before('UPDATE');
  const isCommitting = bank.before('COMMIT', () => otherHasRead);

  await Promise.all([bank.deposit(), isCommitting.then(() => other.deposit())]);

  expect(await tables.totals()).toEqual({ balance: 1, deposits: 2 });
});

it("the page's statement_timeout rolls a blocked request back", async () => {
  const bank = await startBank(database, { replace: { [PAGE_LIMIT]: PAGE_LIMIT } });
  const other = await startBank(database);
  const unblock = await tables.block('deposit');

  expect(await bank.deposit()).toBe(500);
  await unblock();
  await other.deposit();

  expect(await tables.totals()).toEqual({ balance: 1, deposits: 1 });
});

it('after a network fault, query_timeout commits half of a request, even with a shorter statement_timeout', async () => {
  const proxy = await startProxy(server);
  try {
    const extra = { query_timeout: 6_000, connectionString: proxy.url };
    const bank = await startBank(database, { extra, replace: { [PAGE_LIMIT]: PAGE_LIMIT } });
    void bank.before('UPDATE', () => proxy.hold('replies'));

    expect(await bank.deposit()).toBe(500);
    await proxy.restore();
    expect(await bank.deposit()).toBe(201);

    expect(await tables.totals()).toEqual({ balance: 2, deposits: 1 });
  } finally {
    await proxy.close();
  }
});

it('a branch of Promise.all commits a statement after the rollback', async () => {
  const branches = `Promise.all([Promise.reject(new Error('declined')), tx.query('SELECT pg_sleep(0.2)').then(() => ${INSERT})])`;
  const bank = await startBank(database, { replace: { [INSERT]: branches } });
  // TypeORM rejects statements once the rollback has finished, so the rollback must be slow.
  void bank.before('ROLLBACK', (runner) => {
    void runner.query('SELECT pg_sleep(2)');
  });

  expect(await bank.deposit()).toBe(500);
  await bank.untilIdle();

  expect(await tables.totals()).toEqual({ balance: 0, deposits: 1 });
});
