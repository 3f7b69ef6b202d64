import { checkUpdated } from '../../../lib/backends/sql/within/update-versioned';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { useDatabase } from './support';

describe.each(DATABASES)('$name, optimistic', (database) => {
  const on = useDatabase(database);

  beforeEach(() => on().query("INSERT INTO counters VALUES ('c', 0)"));

  it('of 20 sections that have all read the same, one is committed, and the others write nothing', async () => {
    const locks = await on().service({
      strategy: 'optimistic',
      attempts: 1,
      maxConnections: 20,
      pool: on().pool(25).pool,
    });
    let inside = 0;
    const race = Array.from({ length: 20 }, (_, i) =>
      locks.run('c', async (lock) => {
        inside++;
        await until('all to be there', () => inside === 20);
        await on().write(lock, `racer ${i}`);
      }),
    );
    const outcomes = await Promise.allSettled(race);
    const failed = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
    expect(failed).toHaveLength(19);
    for (const error of failed) expect(error).toMatchObject({ code: 'LOCK_CONFLICT', attempts: 1, key: 'c' });
    expect(await on().written()).toEqual([`racer ${outcomes.findIndex(({ status }) => status === 'fulfilled')}`]);
  });

  it('a section that runs into a deadlock is run again', async () => {
    await on().query("INSERT INTO counters VALUES ('d', 0)");
    const locks = await on().service({ strategy: 'optimistic' });
    let runs = 0;
    const both = gateFor(2);
    const work = (own: string, other: string): Promise<void> =>
      locks.run(`work ${own}`, async (lock) => {
        runs++;
        await database.through(lock, `UPDATE counters SET number = number + 1 WHERE name = '${own}'`);
        await both();
        await database.through(lock, `UPDATE counters SET number = number + 1 WHERE name = '${other}'`);
      });
    await Promise.all([work('c', 'd'), work('d', 'c')]);
    expect(runs).toBeGreaterThanOrEqual(3); // the deadlock victim is retried, more than once if the deadlock recurs
    expect((await on().query('SELECT number FROM counters')).map((row) => Number(row['number']))).toEqual([2, 2]);
  });

  it.each(
    database.name === 'PostgreSQL'
      ? [
          ['code', '40001'],
          ['code', '40P01'],
        ]
      : [
          ['errno', 1213],
          ['errno', 1205],
          ['errno', 1305], // the savepoint does not exist, because a deadlock has rolled it back
        ],
  )(
    'an error with the %s %s, even as the cause of another, is a conflict, and the cause of LockConflictError',
    async (property, value) => {
      const locks = await on().service({ strategy: 'optimistic', attempts: 3 });
      const error = new Error('of a mapper', {
        cause: Object.assign(new Error('of the driver'), { [property]: value }),
      });
      let runs = 0;
      const failing = locks.run('c', async (lock) => {
        await on().write(lock, `run ${++runs}`);
        throw error;
      });
      await expect(failing).rejects.toMatchObject({ code: 'LOCK_CONFLICT', attempts: 3, cause: error });
      expect([runs, await on().written()]).toEqual([3, []]);
    },
  );

  it('the last error of a repeated section names the missing row', async () => {
    const locks = await on().service({ strategy: 'optimistic', attempts: 2 });
    const running = locks.run('c', async (lock) => {
      await on().write(lock, 'undone');
      checkUpdated(0, { table: 'account', id: 7, version: 1, set: {} });
    });
    await expect(running).rejects.toThrow(/^Attempt 2 failed. No row of "account" .* does not exist/);
  });

  it('a section that fails with any other error is not run again, and run rejects with that error', async () => {
    const locks = await on().service({ strategy: 'optimistic' });
    const error = Object.assign(new Error('mine'), { code: '23505', errno: 1062 });
    let runs = 0;
    const failing = locks.run('c', async (lock) => {
      await on().write(lock, `run ${++runs}`);
      throw error;
    });
    await expect(failing).rejects.toBe(error);
    expect([runs, await on().written()]).toEqual([1, []]);
  });

  describe('a critical section that does not use its transaction', () => {
    let emitWarning: jest.SpiedFunction<typeof process.emitWarning>;
    beforeEach(() => (emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue()));
    afterEach(() => emitWarning.mockRestore());

    const warningFor = (name: string): unknown[] => [
      expect.stringMatching(`/${name}\\) did not use the lock's transaction.* transactionOf\\(lock\\) or managerOf`),
      { type: 'NestlockWarning', code: 'NESTLOCK_TRANSACTION' },
    ];

    it('causes one warning per function, without any conflict', async () => {
      const locks = await on().service({ strategy: 'optimistic' });
      const charge = (): Promise<unknown> => on().query("INSERT INTO writes VALUES ('charge')");
      const refund = (): Promise<unknown> => on().query("INSERT INTO writes VALUES ('refund')");
      await locks.run('c', charge);
      expect(emitWarning.mock.calls).toEqual([warningFor('charge')]);
      for (const work of [charge, refund, charge, refund]) await locks.run('c', work);
      expect(emitWarning.mock.calls).toEqual([warningFor('charge'), warningFor('refund')]);
    });

    it('is not repeated after an overlap, and rejects', async () => {
      const locks = await on().service({ strategy: 'optimistic' });
      const all = gateFor(4);
      const withdraw = async (): Promise<void> => {
        await on().query('UPDATE counters SET number = number - 1');
        await all();
      };
      const outcomes = await Promise.allSettled(Array.from({ length: 4 }, () => locks.run('c', withdraw)));

      const errors = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
      const message = expect.stringContaining('was not repeated');
      expect(errors).toMatchObject(Array(3).fill({ code: 'LOCK_TRANSACTION', outcome: 'unknown', key: 'c', message }));
      expect(await on().query('SELECT number FROM counters')).toEqual([{ number: -4 }]);
    });

    it('is not repeated after it has thrown a conflict, and rejects with that error', async () => {
      const locks = await on().service({ strategy: 'optimistic' });
      let runs = 0;
      const update = (): void => {
        runs++;
        checkUpdated(0, { table: 'account', id: 7, version: 1, set: {} });
      };
      await expect(locks.run('c', update)).rejects.toThrow(/^No row of "account" .* does not exist/);
      expect(runs).toBe(1);
      expect(emitWarning.mock.calls).toEqual([warningFor('update')]);
    });

    it('is repeated if it asks for the transaction before its early return, as the error advises', async () => {
      const locks = await on().service({ strategy: 'optimistic' });
      let runs = 0;
      await locks.run('c', async (lock) => {
        database.clientOf(lock);
        runs++;
        if (runs === 1) await on().query('UPDATE nestlock SET version = version + 1');
      });
      expect(runs).toBe(2);
      expect(emitWarning).not.toHaveBeenCalled();
    });

    it('is the only one that causes the warning', async () => {
      const [optimistic, pessimistic] = await Promise.all(
        (['optimistic', 'transaction'] as const).map((strategy) => on().service({ strategy })),
      );
      await optimistic!.run('c', (lock) => on().write(lock, 'inside'));
      await expect(optimistic!.run('c', () => Promise.reject(new Error('invalid')))).rejects.toThrow('invalid');
      await pessimistic!.run('c', () => undefined);
      expect(emitWarning).not.toHaveBeenCalled();
    });
  });
});

/** Creates a barrier: its calls resolve as soon as `count` calls have been made. */
function gateFor(count: number): () => Promise<void> {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return () => {
    if (--count === 0) open();
    return opened;
  };
}
