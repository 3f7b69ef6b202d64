import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { STRATEGIES, TRANSACTIONAL, TTL, useDatabase, waited } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it('transaction: if the connection of a holder is killed, the next caller gets the lock while the section still runs', async () => {
    const locks = await on().service({ strategy: 'transaction', maxConnections: 1 });
    let finish!: () => void;
    const run = locks.run('k', async (lock) => {
      await on().kill(await on().connectionOf(lock));
      await new Promise<void>((resolve) => (finish = resolve));
    });
    await until('the work', () => finish !== undefined);
    const next = await locks.run('k', () => 'next', { waitTimeout: 20_000 }).catch((error: unknown) => error);
    finish();
    await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });
    expect(next).toBe('next');
  });

  describe.each(TRANSACTIONAL)('%s: when the connection of a holder is killed', (strategy) => {
    it('the holder learns it at once, its writes are undone, and the next caller gets the lock', async () => {
      const locks = await on().service({ strategy });
      const run = locks.run('k', async (lock) => {
        await on().write(lock, 'lost');
        await on().kill(await on().connectionOf(lock));
        await until('the news', () => lock.signal.aborted, 10_000); // well before the TTL of 30 s
        expect(lock.held).toBe(false);
        await expect(on().write(lock, 'late')).rejects.toMatchObject({ name: 'LockLostError' });
      });
      await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });
      await locks.run('k', (lock) => on().write(lock, 'next'), { waitTimeout: '10s' });
      expect(await on().written()).toEqual(['next']);
    });

    it('during a statement whose error is ignored, run still rejects', async () => {
      const locks = await on().service({ strategy });
      let said: unknown;
      const run = locks.run('k', async (lock) => {
        await on().write(lock, 'lost');
        const id = await on().connectionOf(lock);
        const sleeping = database.through(lock, database.sleep(60)).catch((error: unknown) => (said = error));
        await on().kill(id);
        await sleeping;
      });
      // The error is a LockLostError if the backend notices the closed connection before it commits, and otherwise a LockTransactionError.
      await expect(run).rejects.toMatchObject({ name: expect.stringMatching(/^Lock(Lost|Transaction)Error$/) });
      expect(said).toBeInstanceOf(Error);
      await locks.run('k', () => undefined, { waitTimeout: '10s' });
      expect(await on().written()).toEqual([]);
    });
  });

  describe('transaction: when the connection of a waiter is killed', () => {
    it('the waiter queues again, however often, and gets the lock', async () => {
      const [holder, waiter] = [
        await on().service({ strategy: 'transaction' }),
        await on().service({ strategy: 'transaction' }),
      ];
      const lock = await holder.acquire('k');
      const waiting = waiter.run('k', (next) => next.fencingToken);
      const killed: unknown[] = [];
      for (let i = 0; i < 3; i++) {
        const id = await until('somebody who waits', async () => {
          const [other] = await on().ids(database.waiting);
          return !killed.includes(other) && other;
        });
        killed.push(id);
        await on().kill(id);
      }
      await on().waiting();
      expect(lock.held).toBe(true);
      await lock.release();
      expect(await waiting).toBeGreaterThan(lock.fencingToken);
    });

    it('together with that of the holder, the waiter gets the lock', async () => {
      const [holder, waiter] = [
        await on().service({ strategy: 'transaction' }),
        await on().service({ strategy: 'transaction' }),
      ];
      const lock = await holder.acquire('k');
      const its = await on().ids(...database.transactions);
      const waiting = waiter.acquire('k');
      await on().kill(...(await on().waiting()), ...its);
      const next = await waiting;
      await until('the news', () => lock.signal.aborted);
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      expect(next.held).toBe(true);
      await Promise.all([lock.release(), next.release()]);
    });
  });

  it.each(STRATEGIES)('%s: a connection that is killed while it is made fails no call', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({ strategy, url: proxy.url });
    await on().kill(...(await on().ids(database.sessions)));
    await until('the end of its connections', () => proxy.connections === 0);
    // Delays the server's replies once the client has sent its password, so that the login confirmation and the disconnect arrive together.
    proxy.hold('replies', ({ sent }) => /,p=|mysql_native_password|caching_sha2_password/.test(sent));
    const interrupted = locks.run('k', () => 'lucky');
    const [made] = await until('a connection', async () => {
      const ids = await on().ids(database.sessions);
      return ids.length > 0 && ids;
    });
    await on().kill(made);
    await until('its end', async () => !(await on().ids(database.sessions)).includes(made));
    await proxy.restore();
    expect(await interrupted).toBe('lucky');
    expect(await locks.run('k', () => 'works')).toBe('works');
  });

  it.each(STRATEGIES)('%s: a claim begins again if its connection ends before it has the lock', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({ strategy, url: proxy.url });
    proxy.hold('requests', ({ sent }) => sent.includes('new-key'));
    const result = locks.run('new-key', () => 'done');
    await sleep(300); // until the request has been sent
    await on().kill(...(await on().ids(database.sessions)));
    await proxy.restore();
    expect(await result).toBe('done');
  });

  it('lease: a holder keeps its lock while the connections of its pool are killed', async () => {
    const pool = on().pool(5);
    const [holder, waiter] = [await on().service({ pool: pool.pool }, { ttl: TTL * 5 }), await on().service()];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    await waited('k');
    const end = performance.now() + TTL * 7.5;
    while (performance.now() < end) {
      await on().kill(...(await on().ids(database.sessions)));
      expect(lock.held).toBe(true);
      await new Promise((resolve) => setTimeout(resolve, TTL));
    }
    expect(lock.signal.aborted).toBe(false);
    await lock.release();
    const next = await waiting;
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });
});
