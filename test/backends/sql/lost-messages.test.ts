import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { STRATEGIES, timed, TRANSACTIONAL, TTL, useDatabase, waited } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it.each(TRANSACTIONAL)('%s: when all connections go silent, run rejects and writes nothing', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, strategy, commandTimeout: '3s' }, { ttl: 3 * TTL });
    const run = locks.run('k', async (lock) => {
      await on().write(lock, 'lost');
      proxy.silence();
      await until('the loss', () => lock.signal.aborted);
    });
    await expect(run).rejects.toMatchObject({ name: expect.stringMatching(/^Lock(Lost|Transaction)Error$/) });
    await on().untilNoTransactions();
    expect(await on().written()).toEqual([]);
    await proxy.restore();
  });

  it.each(TRANSACTIONAL)('%s: a statement that the server never answers ends with the lock', async (strategy) => {
    const proxy = await on().proxy();
    const options = { url: proxy.url, strategy, commandTimeout: '3s', maxConnections: 1 };
    const locks = await on().service(options, { ttl: 3 * TTL });
    const loss = { name: 'LockLostError', reason: 'expired', key: 'k' };
    const run = locks.run('k', async (lock) => {
      const client = database.clientOf(lock);
      await on().write(lock, 'lost');
      proxy.drop('both');
      await expect(on().write(lock, 'late')).rejects.toMatchObject(loss);
      await client.query("INSERT INTO writes VALUES ('later')");
    });
    await expect(run).rejects.toMatchObject(loss);
    await proxy.restore();
    await on().untilNoTransactions();
    await until('a lock', () => locks.run('k', async (lock) => (await on().write(lock, 'next'), true)));
    expect(await on().written()).toEqual(['next']);
  });

  it('transaction: such a statement ends as soon as the loss is known', async () => {
    const proxy = await on().proxy();
    const options = { url: proxy.url, strategy: 'transaction', commandTimeout: '3s' } as const;
    const locks = await on().service(options, { ttl: 20 * TTL });
    let lostAt = Infinity;
    const run = locks.run('k', async (lock) => {
      lock.signal.addEventListener('abort', () => (lostAt = performance.now()));
      const id = await on().connectionOf(lock);
      proxy.silence();
      await on().kill(id);
      await on().write(lock, 'lost');
    });
    await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'stolen' });
    expect(performance.now() - lostAt).toBeLessThan(4 * TTL);
    await proxy.restore();
  });

  it('transaction: when the connection of a waiter goes silent, it and all others still get the lock', async () => {
    const proxy = await on().proxy();
    const strategy = 'transaction';
    const [holder, waiter, third] = [
      await on().service({ strategy }),
      await on().service({ url: proxy.url, strategy }, { ttl: TTL }),
      await on().service({ strategy }),
    ];
    const lock = await holder.acquire('k');
    const served: string[] = [];
    const waiting = waiter.run('k', () => served.push('waiter'));
    await on().waiting();
    const behind = third.run('k', () => served.push('third'));
    await on().waiting(2);
    proxy.silence(({ sent }) => /FOR UPDATE(?! SKIP)/.test(sent));
    await lock.release();
    await Promise.all([behind, waiting]);
    expect(served.sort()).toEqual(['third', 'waiter']);
    await proxy.restore();
  });

  it('lease: a caller hears in time that the server is silent, though it has not answered a release either', async () => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, commandTimeout: '3s' });
    const lock = await locks.acquire('k');
    proxy.drop('both');
    const release = lock.release();
    const refused = timed(() => expect(locks.acquire('k')).rejects.toMatchObject({ name: 'LockUnavailableError' }));
    expect(await refused).toBeLessThan(15_000); // well before the TTL of 30 s
    await release;
    await proxy.restore();
    const next = await until('a lock', () => locks.acquire('k'));
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });

  it('lease: when the connections of a waiter go silent, it still gets the lock', async () => {
    const proxy = await on().proxy();
    const [holder, waiter] = [
      await on().service(),
      await on().service({ url: proxy.url, commandTimeout: '3s', options: database.sized(2) }),
    ];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    await waited('k');
    proxy.silence();
    await lock.release();
    await (await waiting).release();
    await proxy.restore();
  });

  it('locks work after a reply was lost while the backend opened', async () => {
    const proxy = await on().proxy();
    const locks = on().unopened({ url: proxy.url, commandTimeout: '4s' });
    proxy.dropNext('replies', ({ sent }) => /to_regclass|DATABASE\(\)/.test(sent));
    await locks.open();
    await until('a lock', () => locks.run('k', () => true));
  });

  it.each(STRATEGIES)('%s: a pool whose connections have all gone silent recovers by itself', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({
      ...{ url: proxy.url, strategy, commandTimeout: '4s', options: database.sized(2) },
      ...(strategy !== 'lease' && { maxConnections: 2 }),
    });
    const both = (): Promise<unknown> => Promise.all(['a', 'b'].map((key) => locks.run(key, () => true)));
    await until('two connections', async () => (await both()) && proxy.connections >= 2);
    await sleep(300); // until the connections are back in the pool
    const dead = await on().ids(database.sessions);
    proxy.silence();
    await until('locks', both, 40_000);
    const isNew = (id: unknown): boolean => !dead.includes(id);
    await until(
      'new connections',
      async () => (await both()) && (await on().ids(database.sessions)).filter(isNew).length >= 2,
    );
    await proxy.restore();
  });

  it.each(STRATEGIES)('%s: a claim that arrives after its caller was refused leaves no lock', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, strategy, commandTimeout: '4s' });
    await until('a lock', () => locks.run('k', () => true));
    proxy.hold('requests');
    const isIn = jest.fn();
    await expect(locks.run('k', isIn)).rejects.toMatchObject({ name: 'LockUnavailableError' });
    await proxy.restore();
    const direct = await on().service({ strategy });
    await direct.run('k', (lock: Lock) => expect(lock.held).toBe(true), { waitTimeout: '15s' });
    expect(isIn).not.toHaveBeenCalled();
  });
});
