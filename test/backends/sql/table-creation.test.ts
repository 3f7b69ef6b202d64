import { DATABASES } from './databases';
import { EXCLUSIVE, STRATEGIES, useDatabase } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it('ten backends of all strategies and three processes create the table at the same time', async () => {
    const table = 'made_by_all';
    const workers = await Promise.all([1, 2, 3].map(() => on().worker({ strategy: 'lease', table })));
    const services = Array.from({ length: 10 }, (_, i) => on().unopened({ strategy: STRATEGIES[i % 3]!, table }));
    const all = await Promise.all([
      ...services.map((locks, i) => locks.run(`k${i}`, () => 'done')),
      ...workers.map(async (worker, i) => {
        await worker.ask('acquire', `w${i}`, {});
        await worker.ask('release', `w${i}`);
        return 'done';
      }),
    ]);
    expect(all).toEqual(Array<string>(13).fill('done'));
    const rows = await on().query(`SELECT * FROM ${table}`);
    expect(rows.filter(({ key }) => key !== 'purge:')).toHaveLength(13);
  });

  it('backends with different tables create the schema of all at the same time', async () => {
    const services = Array.from({ length: 10 }, (_, i) => on().unopened({ table: `fresh.locks${i}` }));
    expect(await Promise.all(services.map((locks) => locks.run('k', () => 'done')))).toEqual(
      Array<string>(10).fill('done'),
    );
  });

  it.each(EXCLUSIVE)(
    '%s: callers that use a new table and key at the same time get the lock one after the other',
    async (strategy) => {
      const services = Array.from({ length: 5 }, () => on().unopened({ strategy, table: `first_${strategy}` }));
      let inside = 0;
      const tokens = await Promise.all(
        services.map((locks) =>
          locks.run('k', async (lock) => {
            expect(++inside).toBe(1);
            await new Promise((resolve) => setTimeout(resolve, 5));
            inside--;
            return lock.fencingToken;
          }),
        ),
      );
      expect(new Set(tokens).size).toBe(5);
    },
  );
});
