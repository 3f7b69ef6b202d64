import { DATABASES } from '../databases';
import { transactionOn, useDatabase } from '../support';

const database = DATABASES[1]!;
const on = useDatabase(database);
const REMEMBER = { remember: '1h' } as const;

/** Follows ProxySQL's usual rules. An empty copy of the lock table stands for a replica that lags. */
function splitReads(request: Buffer): Buffer {
  const text = request.toString('latin1');
  const isRead = /^.{4,8}SELECT /s.test(text) && !text.endsWith('FOR UPDATE');
  return isRead ? Buffer.from(text.replaceAll('`nestlock`', '`nestcopy`'), 'latin1') : request;
}

beforeAll(() => on().query(...database.ddl(), 'CREATE TABLE nestcopy LIKE nestlock'));

it.each([1, 300])('%i calls of once are not repeated behind a proxy that sends reads to a replica', async (count) => {
  const proxy = await on().proxy({ rewrite: splitReads });
  const keys = Array.from({ length: count }, (_, i) => `webhook:${count}-${i}`);
  const work = jest.fn();

  for (let instance = 0; instance < 2; instance++) {
    const locks = await on().service({ url: proxy.url, commandTimeout: '5m' }, { ttl: '10m' });
    await Promise.all(keys.map((key) => locks.once(key, work, REMEMBER)));
  }
  expect(work).toHaveBeenCalledTimes(count);
});

it('a read of a record neither waits for an open transaction nor blocks one', async () => {
  const locks = await on().service({ strategy: 'transaction' });
  const leases = await on().service();
  const pool = on().pool(2);
  const record = async (key: string, work: () => Promise<unknown>): Promise<unknown> => {
    const connection = await pool.connect();
    return transactionOn(connection, database.begin, async () => {
      await connection.query('SET innodb_lock_wait_timeout = 1');
      await locks.acquireWithin(connection.query, key, { once: '1h' });
      return work();
    });
  };

  await record('credit:1', async () => {
    // Under REPEATABLE READ, a locking read of the missing record would have locked the gap for this one.
    await record('credit:2', async () => undefined);
    expect(await leases.forget('credit:1')).toBe(false);
  });
});
