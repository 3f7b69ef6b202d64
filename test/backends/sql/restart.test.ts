import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { TEST_TABLES, timed, TRANSACTIONAL, TTL, useDatabase, waited } from './support';

/** A long command timeout, because restarting the database can take a long time on a slow machine. */
const LONG_TIMEOUT = { commandTimeout: '20s' } as const;

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  describe.each(['SIGKILL', 'orderly'] as const)('after a restart (%s)', (how) => {
    it.each(TRANSACTIONAL)('%s: the holder learns its loss, and its writes are undone', async (strategy) => {
      const locks = await on().service({ strategy, ...LONG_TIMEOUT });
      const run = locks.run('k', async (lock) => {
        await on().write(lock, 'lost');
        await on().restart(how);
        await until('the news', () => lock.signal.aborted, 10_000); // well before the TTL of 30 s
      });
      await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });
      expect(await on().written()).toEqual([]);
      await locks.run('k', (lock) => on().write(lock, 'next'));
      expect(await on().written()).toEqual(['next']);
    });

    it('transaction: the waiter gets the lock, with a greater token', async () => {
      const [holder, waiter] = [
        await on().service({ strategy: 'transaction', ...LONG_TIMEOUT }),
        await on().service({ strategy: 'transaction', ...LONG_TIMEOUT }),
      ];
      const lock = await holder.acquire('k');
      const waiting = waiter.acquire('k');
      await on().waiting();
      await on().restart(how);
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await until('the news', () => lock.signal.aborted);
      await Promise.all([lock.release(), next.release()]);
    });

    it('lease: the holder keeps the lock, and the waiter gets it afterwards, with a greater token', async () => {
      const [holder, waiter] = [await on().service(LONG_TIMEOUT), await on().service(LONG_TIMEOUT)];
      const lock = await holder.acquire('k');
      const waiting = waiter.acquire('k');
      await waited('k');
      await on().restart(how);
      expect(lock.held).toBe(true);
      expect(await (await on().service()).tryAcquire('k')).toBeNull();
      await lock.release();
      expect(await timed(() => waiting)).toBeLessThan(8_000); // well before the TTL of 30 s
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
    });
  });

  it('transaction: after a restart without data, run rejects and locking resumes with a greater token', async () => {
    const locks = await on().service({ strategy: 'transaction', ...LONG_TIMEOUT });
    let token = 0n;
    const run = locks.run('k', async (lock) => {
      token = lock.fencingToken;
      await on().server.wipe();
      await on().server.start();
      await on().query(...TEST_TABLES);
      await on().write(lock, 'lost');
    });
    await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });
    expect(await locks.run('k', ({ fencingToken }) => fencingToken)).toBeGreaterThan(token);
    expect(await on().written()).toEqual([]);
  });

  it('lease: a lock is lost before another holder gets it if the database is down for longer than its ttl', async () => {
    const [holder, other] = [await on().service({}, { ttl: 3 * TTL }), await on().service({}, { ttl: 3 * TTL })];
    const lock = await holder.acquire('k');
    await on().server.kill();
    await until('the loss', () => lock.signal.aborted);
    expect(lock.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'expired', cause: expect.any(Error) });
    await on().server.start();
    const next = await until('a lock', () => other.acquire('k'));
    expect(lock.held).toBe(false);
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await Promise.all([lock.release(), next.release()]);
  });

  it('optimistic: run rejects while the database is down, and works again afterwards', async () => {
    const locks = await on().service({ strategy: 'optimistic', commandTimeout: '4s' });
    await until('a lock', () => locks.run('k', () => true));
    await on().server.kill();
    const failing = locks.run('k', () => undefined);
    await expect(failing).rejects.toMatchObject({ name: 'LockUnavailableError' });
    await on().server.start();
    await until('another lock', () => locks.run('k', () => true));
  });

  it('transaction: tokens drawn right before a crash are not drawn again', async () => {
    let newest = 0n;
    for (let i = 0; i < 3; i++) {
      const locks = await on().service({ strategy: 'transaction', ...LONG_TIMEOUT });
      const drawn = await Promise.all(['a', 'b', 'c'].map((key) => locks.acquire(key)));
      for (const { fencingToken } of drawn) expect(fencingToken).toBeGreaterThan(newest);
      newest = drawn.map(({ fencingToken }) => fencingToken).reduce((a, b) => (a > b ? a : b));
      await on().restart('SIGKILL');
      // Before the holder has noticed the crash, `release` would send COMMIT, and reject because its outcome is unknown.
      await until('the loss of the locks', () => drawn.every((lock) => lock.signal.aborted), 10_000);
      await Promise.all(drawn.map((lock) => lock.release()));
    }
  });
});
