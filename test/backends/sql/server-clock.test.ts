import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { EXCLUSIVE, TRANSACTIONAL, TTL, useDatabase } from './support';

const HOUR = 3_600_000;

describe.each(DATABASES)('$name: when the server clock jumps by an hour', (database) => {
  const on = useDatabase(database, { movableClock: true });
  afterEach(() => on().server.setClock(0));

  it.each(EXCLUSIVE)('tokens increase, even from one service to the next (%s)', async (strategy) => {
    const [one, other] = [await on().service({ strategy }), await on().service({ strategy })];
    const tokens: bigint[] = [];
    for (const offset of [0, -HOUR, -2 * HOUR, -HOUR, 0]) {
      on().server.setClock(offset);
      for (const locks of [one, other]) await locks.run('k', ({ fencingToken }) => tokens.push(fencingToken));
      const later = await on().service({ strategy });
      await later.run('k', ({ fencingToken }) => tokens.push(fencingToken));
    }
    expect(tokens).toHaveLength(15);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => (a < b ? -1 : 1)));
  });

  it('back: a lease that is renewed stays held and exclusive', async () => {
    const [holder, other] = [await on().service({}, { ttl: 5_000 }), await on().service()];
    const lock = await holder.acquire('k');
    on().server.setClock(-HOUR);
    await new Promise((resolve) => setTimeout(resolve, 7_000));
    expect(lock.held).toBe(true);
    expect(await other.tryAcquire('k')).toBeNull();
    await lock.release();
    const next = await other.acquire('k', { waitTimeout: '20s' });
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });

  it('forward: a lease has two holders until the first holder renews it', async () => {
    const proxy = await on().proxy();
    const [holder, other] = [await on().service({ url: proxy.url }, { ttl: 9 * TTL }), await on().service()];
    on().server.setClock(-HOUR); // see `movableClock` in test/support/servers/postgres.ts
    const lock = await holder.acquire('k');
    proxy.hold('requests'); // delays the renewal until both holders have been observed
    on().server.setClock(0);
    const next = await other.tryAcquire('k');
    expect([lock.held, next?.held]).toEqual([true, true]);
    expect(next!.fencingToken).toBeGreaterThan(lock.fencingToken);
    await proxy.restore();
    await until('the loss', () => lock.signal.aborted);
    expect(lock.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'stolen' });
    await Promise.all([lock.release(), next!.release()]);
  });

  it('back: a lease that is not renewed outlasts its ttl until the clock catches up', async () => {
    const proxy = await on().proxy();
    const [holder, other] = [await on().service({ url: proxy.url }, { ttl: TTL }), await on().service()];
    const lock = await until('a lock', () => holder.acquire('k'));
    proxy.hold('requests');
    on().server.setClock(-HOUR);
    await sleep(TTL + 200);
    expect([lock.held, await other.tryAcquire('k')]).toEqual([false, null]);
    on().server.setClock(0);
    await other.run('k', () => proxy.restore());
    await lock.release();
  });

  it.each(TRANSACTIONAL)('back, then forward: a transaction that is not idle commits (%s)', async (strategy) => {
    // Sets the server's clock back only briefly: under libfaketime, PostgreSQL's timeouts fire too early if the offset outlasts the TTL.
    // Sends a statement after each clock change, because PostgreSQL may terminate a transaction that is idle after a forward jump.
    const [locks, other] = [await on().service({ strategy }), await on().service({ strategy })];
    await locks.run('k', async (lock) => {
      await on().write(lock, 'before');
      for (const offset of [-HOUR, 0]) {
        on().server.setClock(offset);
        await on().write(lock, 'after');
        if (strategy === 'transaction') expect(await other.tryAcquire('k')).toBeNull();
      }
    });
    expect(await on().written()).toEqual(['after', 'after', 'before']);
    await locks.run('k', () => undefined);
  });
});
