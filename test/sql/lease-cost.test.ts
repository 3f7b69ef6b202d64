import { PooledDatabase } from '../../lib/backends/sql/database/pooled-database';
import { DATABASES } from './databases';
import { useDatabase } from './support';

/** Counts the statements that all services send for a key during the action. */
async function countStatements(key: string, action: () => Promise<unknown>): Promise<number> {
  const query = jest.spyOn(PooledDatabase.prototype, 'query');
  try {
    await action();
    return query.mock.calls.filter((call) => JSON.stringify(call).includes(`lease:nestlock:${key}`)).length;
  } finally {
    query.mockRestore();
  }
}

describe.each(DATABASES)('$name: a lease', (database) => {
  const on = useDatabase(database);

  it.each([
    ['exclusive', 2],
    ['shared', 4],
  ] as const)('takes as many statements for a new key as for a used key: %s', async (mode, expected) => {
    const locks = await on().service({}, { ttl: '10m' });
    const count = (): Promise<number> => countStatements(mode, () => locks.run(mode, () => undefined, { mode }));
    expect([await count(), await count()]).toEqual([expected, expected]);
  });

  it.each([{}, { permits: 1 }])('has one holder when services race to create its row: %j', async (options) => {
    const services = await Promise.all([1, 2, 3, 4].map(() => on().service()));
    for (let i = 0; i < 10; i++) {
      const key = `race ${JSON.stringify(options)} ${i}`;
      const locks = (await Promise.all(services.map((each) => each.tryAcquire(key, options)))).filter((lock) => lock);
      expect(locks).toHaveLength(1);
      await locks[0]!.release();
    }
  });

  it('has a greater fencing token after its row was deleted', async () => {
    const locks = await on().service();
    let last = 0n;
    for (const mode of ['exclusive', 'shared', 'exclusive'] as const) {
      const token = await locks.run('deleted', (lock) => lock.fencingToken, { mode });
      expect(token).toBeGreaterThan(last);
      last = token;
      await on().query('DELETE FROM nestlock');
    }
  });

  it('is neither changed nor, in PostgreSQL, locked by a failed attempt', async () => {
    const [holder, other] = [await on().service({}, { ttl: '10m' }), await on().service()];
    const lock = await holder.acquire('held');
    const columns = database.name === 'PostgreSQL' ? '*, xmax::text' : '*';
    const read = () => on().query(`SELECT ${columns} FROM nestlock WHERE holder IS NOT NULL`);
    const before = await read();
    expect(await other.tryAcquire('held')).toBeNull();
    expect(await read()).toEqual(before);
    await lock.release();
  });
});
