import { until, untilRenewed } from '../../support/servers/until';
import { DATABASES } from './databases';
import { transactionOn, useDatabase } from './support';

/** The TTL of the locks, in ms. */
const TTL = 9_000;
const commandTimeout = 5_000;

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const key = database.name === 'PostgreSQL' ? 'key' : '`key`';

  it('lease: a reader that has waited for the row sees the holder that has acquired it meanwhile', async () => {
    const locks = await on().service({ commandTimeout: '1m' });
    await locks.run('raced', () => undefined);
    const writer = await on().pool(1).connect();
    const { reading } = await transactionOn(writer, database.begin, async () => {
      await writer.query(
        `UPDATE nestlock SET holder = 'other', expires_at = 4e15 WHERE ${key} = 'lease:nestlock:raced'`,
      );
      const reading = locks.tryAcquire('raced', { mode: 'shared' });
      await on().blocked(/INSERT INTO .*shared/);
      return { reading };
    });
    expect(await reading).toBeNull();
  });

  it('lease: an operator who keeps a row locked affects only the lock of that row', async () => {
    const pool = on().pool(4);
    const locks = await on().service({ pool: pool.pool, commandTimeout }, { ttl: TTL });
    const waiter = await on().service({ commandTimeout }, { ttl: TTL, waitTimeout: 5 * TTL });
    const others = await Promise.all(['a', 'b', 'd', 'e', 'f'].map((name) => locks.acquire(name)));
    const stuck = await locks.acquire('c');
    const operator = await on().pool(1).connect();
    await operator.query(database.begin);
    await operator.query(`SELECT * FROM nestlock WHERE ${key} = 'lease:nestlock:c' FOR UPDATE`);
    try {
      const waiting = waiter.acquire('c').catch((error: unknown) => error);
      await until('the loss', () => !stuck.held);
      // The reason is 'expired', not 'stolen', because the renewal is blocked and has not seen another holder.
      expect(stuck.signal.reason).toMatchObject({ reason: 'expired' });
      await new Promise((resolve) => setTimeout(resolve, TTL));
      expect(others.map(({ held }) => held)).toEqual([true, true, true, true, true]);
      const busy = (await on().query(database.sessions)).filter(
        ({ query, state }) => query && /active|Query/.test(`${state}`),
      );
      expect(busy.length).toBeLessThanOrEqual(2);
      await waiting;
      await until('the end of all statements', async () => (await on().ids(...database.transactions)).length === 1);
    } finally {
      await operator.query('ROLLBACK');
      operator.release();
    }
    await Promise.all([...others, stuck].map((lock) => lock.release()));
  });

  it("lease: a reader's renewal waits for its row, which other readers may keep locked, but does not delay other locks", async () => {
    const locks = await on().service({ commandTimeout: '1m' }, { ttl: 2 * TTL });
    const [reader, other] = await Promise.all([locks.acquire('read', { mode: 'shared' }), locks.acquire('other')]);
    const operator = await on().pool(1).connect();
    await transactionOn(operator, database.begin, async () => {
      await operator.query(`SELECT * FROM nestlock WHERE ${key} = 'lease:nestlock:read' FOR UPDATE`);
      await Promise.all([on().blocked(/UPDATE .* SET used_at/), untilRenewed(other)]);
    });
    await untilRenewed(reader);
    await Promise.all([reader.release(), other.release()]);
  });
});
