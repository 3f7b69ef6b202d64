import { IS_MYSQL } from '../../../support/servers/mariadb';
import { until } from '../../../support/servers/until';
import { closeLater, increment, insert, useDatabase } from '../support';
import { type End, ENDS, LONG_TTL, runSection, sendLate, SETUPS } from './support';

const CLOSED = { message: expect.stringMatching(/closed|terminated/) };

describe.each(SETUPS)('a slow late statement in $name', ({ database, urlOf }) => {
  const on = useDatabase(database);
  // A commit in MySQL takes two requests, so these statements would still be part of the lock's transaction.
  const ends: readonly End[] = IS_MYSQL && database.name !== 'PostgreSQL' ? ['throws'] : ENDS;
  let late: Promise<unknown[]>;
  let unblock: () => Promise<unknown>;
  let emitWarning: jest.SpyInstance;

  beforeEach(async () => {
    emitWarning = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    await on().query("INSERT INTO counters VALUES ('blocked', 0), ('free', 0)");
    const blocker = await on().pool(1).connect();
    closeLater(async () => blocker.release());
    await blocker.query(database.begin);
    await blocker.query(increment('blocked'));
    unblock = () => blocker.query('ROLLBACK');
  });
  afterEach(() => emitWarning.mockRestore());

  async function service(commandTimeout: number, maxConnections = 1) {
    const url = await urlOf(on());
    return on().service({ url, strategy: 'transaction', maxConnections, commandTimeout }, LONG_TTL);
  }

  async function counters(): Promise<unknown[]> {
    await on().untilNoTransactions();
    const rows = await on().query('SELECT number FROM counters ORDER BY name');
    return rows.map(({ number }) => number);
  }

  it.each(ends)('blocks neither another key nor the row of an earlier statement (%s)', async (end) => {
    const locks = await service(60_000, 2);
    await runSection(locks, end, (lock) => {
      late = sendLate(database, lock, increment('free'), increment('blocked'));
    });

    let hasRun = false;
    const next = locks.run('other', async (lock) => {
      await database.through(lock, increment('free'));
      hasRun = true;
    });
    await until('the next lock', () => hasRun).finally(unblock);
    await next;

    expect(await late).toEqual(['ok', 'ok']);
    expect(await counters()).toEqual(end === 'throws' ? [0, 1] : [1, 2]);
  });

  it.each(ends)('counts towards "maxConnections", and then passes its connection on (%s)', async (end) => {
    const locks = await service(60_000);
    await unblock();
    let hasEnded = false;
    await runSection(locks, end, (lock) => {
      void sendLate(database, lock, database.sleep(0.6)).then(() => (hasEnded = true));
    });
    expect(await locks.run('other', () => hasEnded)).toBe(true);
  });

  it.each(ends)('is not overtaken by the next call for its key (%s)', async (end) => {
    const locks = await service(60_000, 2);
    await unblock();
    let hasEnded = false;
    await runSection(locks, end, (lock) => {
      void sendLate(database, lock, database.sleep(1)).then(() => (hasEnded = true));
    });
    expect(await locks.run(['a', 'k'], () => hasEnded)).toBe(true);
  });

  it.each([
    ['connection', 'other', 1],
    ['key', 'k', 2],
  ])('is cancelled on the server if another call needs its %s', async (_, key, maxConnections) => {
    const locks = await service(5_000, maxConnections);
    await runSection(locks, 'throws', (lock) => {
      late = sendLate(database, lock, increment('blocked'));
    });

    await locks.run(key, (lock) => on().write(lock, 'next'));
    expect(await late).toMatchObject([CLOSED]);
    await until('only the blocking transaction', async () => (await on().ids(...database.transactions)).length === 1);
    await unblock();
    expect(await on().written()).toEqual(['next']);
  });

  it.each(ends)('can finish during the shutdown (%s)', async (end) => {
    const locks = await service(60_000);
    await unblock();
    await runSection(locks, end, (lock) => {
      late = sendLate(database, lock, database.sleep(1.5), increment('free'));
    });
    await locks.close();

    const [row] = await on().query("SELECT number FROM counters WHERE name = 'free'");
    expect(row).toEqual({ number: end === 'throws' ? 0 : 1 });
    expect(await late).toEqual(['ok', 'ok']);
  });

  it('rejects after the ttl, together with the statements behind it', async () => {
    const locks = await service(5_000);
    const running = locks.run(
      'k',
      (lock) => {
        late = sendLate(database, lock, increment('blocked'), insert('behind'));
        throw new RangeError('invalid');
      },
      { ttl: '5s' },
    );
    await expect(running).rejects.toThrow('invalid');

    expect(await late).toMatchObject([CLOSED, CLOSED]);
    await unblock();
    await locks.run('k', (lock) => on().write(lock, 'next'));
    expect(await counters()).toEqual([0, 0]);
    expect(await on().written()).toEqual(['next']);
  });

  if (ends.includes('returns')) {
    it('outlasts the wait of the next call after a commit, and rejects with a warning at shutdown', async () => {
      const locks = await service(5_000, 2);
      await runSection(locks, 'returns', (lock) => {
        late = sendLate(database, lock, increment('blocked'));
      });
      await locks.run('k', () => expect(emitWarning).not.toHaveBeenCalled());
      await locks.close();

      expect(await late).toMatchObject([CLOSED]);
      await unblock();
      expect(emitWarning).toHaveBeenCalledWith(
        expect.stringContaining('An unawaited statement may not have been committed'),
        expect.objectContaining({ code: 'NESTLOCK_TRANSACTION' }),
      );
    });
  }
});
