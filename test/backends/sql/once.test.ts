import { until } from '../../support/servers/until';
import { DATABASES, type UserConnection } from './databases';
import { closeLater, EXCLUSIVE, transactionOn, useDatabase } from './support';
import { startApplication } from './transactions/application';

const once = '1d';

describe.each(DATABASES)('work that is done once in $name', (database) => {
  const at = useDatabase(database);

  const isDeleting = ({ query, state }: Record<string, unknown>): boolean =>
    String(query).includes('DELETE FROM') && /active|Query/.test(String(state));

  /** Runs `work` in an application transaction, which commits unless `work` fails. */
  async function transaction<T>(work: (connection: UserConnection) => Promise<T>): Promise<T> {
    const connection = await at().pool(1).connect();
    return transactionOn(connection, database.begin, () => work(connection));
  }

  it('is remembered by the commit of the lock, and only if there is one', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const write = (word: string) =>
      locks.once('section', (lock) => at().write(lock, word), { remember: once }).then(({ ran }) => ran);
    const failing = locks.once(
      'section',
      (lock) =>
        at()
          .write(lock, 'undone')
          .then(() => Promise.reject(new Error('mine'))),
      {
        remember: once,
      },
    );
    await expect(failing).rejects.toThrow('mine');
    expect([await write('first'), await write('second')]).toEqual([true, false]);
    expect(await at().written()).toEqual(['first']);
  });

  it('is remembered by the commit of the application, and only if there is one', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const perform = (word: string, fails = false) =>
      transaction(async (connection) => {
        const { done } = await locks.acquireWithin((sql: string) => connection.query(sql), 'within', { once });
        if (!done) await connection.query(`INSERT INTO writes VALUES ('${word}')`);
        if (fails) throw new Error('mine');
        return done;
      });
    await expect(perform('undone', true)).rejects.toThrow('mine');
    expect(await Promise.all([perform('a'), perform('a'), perform('a')])).toEqual(
      expect.arrayContaining([false, true, true]),
    );
    expect(await perform('b')).toBe(true);
    expect(await at().written()).toEqual(['a']);
  });

  it('is remembered by the transactions of the option "transactions"', async () => {
    const { locks, query } = await startApplication(at(), database, 1);
    const write = (fails = false) =>
      locks.once(
        'option',
        async () => {
          await query(`INSERT INTO writes VALUES ('once')`);
          if (fails) throw new Error('mine');
        },
        { remember: once },
      );
    await expect(write(true)).rejects.toThrow('mine');
    expect([(await write()).ran, (await write()).ran]).toEqual([true, false]);
    expect(await at().written()).toEqual(['once']);
  });

  it('is not remembered if a statement has failed and the work has hidden it', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const hiding = locks.once(
      'hidden',
      async (lock) => {
        await database.through(lock, 'SELECT nonsense').catch(() => undefined);
        // Forces a rollback on MySQL, which, unlike PostgreSQL, continues a transaction after a failed statement.
        if (database.name !== 'PostgreSQL') throw new Error('rolled back');
      },
      { remember: once },
    );
    await expect(hiding).rejects.toThrow('rolled back');
    await expect(locks.once('hidden', () => 1, { remember: once })).resolves.toEqual({ ran: true, result: 1 });
  });

  it('is remembered by leases for longer than a day, whatever is deleted by age', async () => {
    const locks = await at().service();
    await locks.once('old', () => 1, { remember: '100d' });
    const [row] = await at().query('SELECT MAX(used_at) AS used_at, MAX(expires_at) AS expires_at FROM nestlock');
    const daysUntil = (time: unknown): number => Math.round((Number(time) / 1_000 - Date.now()) / 86_400_000);
    expect(Object.values(row!).map(daysUntil)).toEqual([100, 100]);
  });

  it.each(EXCLUSIVE)('is forgotten on demand, which says whether it was remembered (%s)', async (strategy) => {
    const backend = database.backend({ url: at().server.url, strategy, commandTimeout: '20s' });
    closeLater(async () => backend.close!());
    const locks = await at().service({ strategy });
    const perform = () => locks.once('again', () => 1, { remember: once }).then(({ ran }) => ran);
    expect([await perform(), await perform(), await backend.forget!('nestlock:again')]).toEqual([true, false, true]);
    expect([await backend.forget!('nestlock:again'), await perform()]).toEqual([false, true]);
    await at().query('UPDATE nestlock SET expires_at = 1');
    expect(await backend.forget!('nestlock:again')).toBe(false);
  });

  it('is not forgotten by an operator who came before its commit', async () => {
    const locks = await at().service({ strategy: 'transaction', commandTimeout: '5s' });
    const perform = (remember: string | number, during = async (): Promise<unknown> => undefined) =>
      transaction(async (connection) => {
        const { done } = await locks.acquireWithin((sql: string) => connection.query(sql), 'k', { once: remember });
        await during();
        return done;
      });
    const answers: unknown[] = [];
    const forget = async (): Promise<unknown> => answers.push(await locks.forget('k'));
    expect([await perform(1, forget), await perform(once)]).toEqual([false, true]);

    let waiting!: Promise<unknown>;
    const forgetLate = (): Promise<unknown> => {
      waiting = forget();
      return until('the wait for the record', async () => (await at().query(database.sessions)).some(isDeleting));
    };
    expect([await perform(1, forgetLate), await waiting, await perform(once)]).toEqual([false, 2, true]);

    await at().query('UPDATE nestlock SET expires_at = 1');
    expect([await perform(1, forget), await perform(once)]).toEqual([false, true]);
    expect(answers).toEqual([false, true, false]);
  });

  it('is not remembered by a lease that was lost', async () => {
    const locks = await at().service();
    const lost = locks.once('lost', () => locks.free('lost'), { remember: once });
    await expect(lost).rejects.toMatchObject({ name: 'LockLostError' });
    expect(await locks.once('lost', () => 1, { remember: once })).toEqual({ ran: true, result: 1 });
  });

  it('is not remembered if another process takes the lease over at that moment', async () => {
    const locks = await at().service({ commandTimeout: '20s' });
    const thief = await at().pool(1).connect();
    const taken = transactionOn(thief, database.begin, async () => {
      const takeOver = () => thief.query("UPDATE nestlock SET holder = 'thief' WHERE holder IS NOT NULL");
      const losing = locks.once('taken', takeOver, { remember: once });
      losing.catch(() => undefined);
      await at().blocked(/INSERT INTO.*FOR UPDATE|FOR UPDATE.*INSERT INTO/);
      return { losing };
    });
    await expect((await taken).losing).rejects.toMatchObject({ name: 'LockLostError' });
    const names = (await at().query('SELECT * FROM nestlock')).map(({ key }) => key);
    expect(names).not.toContain('done:nestlock:taken');
  });

  it('rejects with LockLostError if the connection of the lock is killed as the work ends', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const killed = async (lock: Parameters<Parameters<typeof locks.once>[1]>[0]): Promise<void> =>
      at().kill(await at().connectionOf(lock));
    const losing = locks.once('killed', killed, { remember: once });
    await expect(losing).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });
  });

  it('is refused by the strategy "optimistic"', async () => {
    const locks = await at().service({ strategy: 'optimistic' });
    await expect(locks.once('optimistic', () => 1, { remember: once })).rejects.toMatchObject({ code: 'LOCK_CONFIG' });
  });
});
