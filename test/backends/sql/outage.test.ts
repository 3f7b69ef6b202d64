import { setTimeout as sleep } from 'node:timers/promises';
import { DATABASES } from './databases';
import { closeLater, EXCLUSIVE, gate, transactionOn, useDatabase, waited } from './support';

/** How long the database cannot be reached, in ms. */
const OUTAGE = 500;

describe.each(DATABASES)('while $name is away for a moment', (database) => {
  const on = useDatabase(database);

  it('all calls of leases wait for it', async () => {
    const proxy = await on().proxy();
    const options = { url: proxy.url, commandTimeout: '30s' };
    const locks = await on().service(options, { ttl: '10m' });
    const backend = database.backend(options);
    closeLater(async () => backend.close!());
    await locks.once('done', () => 1, { remember: '1h' });
    const [held, free, resumed] = [await locks.acquire('a'), await locks.acquire('b'), await locks.acquire('c')];
    const ticket = await locks.detach(resumed);
    const done = gate();
    const ending = locks.once('ending', () => done.opened, { remember: '1h' });
    const names: string[] = [];
    const list = async (): Promise<void> => {
      for await (const { key } of locks.list()) names.push(key);
    };

    proxy.cut();
    done.open();
    const answers = Promise.all([
      ending,
      locks.inspect('a'),
      list(),
      locks.free('b'),
      locks.detach(held),
      locks.resume(ticket).then((lock) => lock.release()),
      locks.once('due', () => 1, { remember: '1h' }),
      backend.forget!('nestlock:done'),
    ]);
    await sleep(OUTAGE);
    await proxy.restore();
    const [ended, state, , wasFree, , , due, wasDone] = await answers;
    expect([ended.ran, due.ran, wasFree, wasDone]).toEqual([true, true, true, true]);
    expect(state.holders).toHaveLength(1);
    expect(names).toContain('a');
    expect(free.held).toBe(true); // the holder notices the force-release only at its next renewal
    await on().query('DELETE FROM nestlock');
  });

  it.each(EXCLUSIVE)('so does a waiter, however long it has waited before: %s', async (strategy) => {
    const proxy = await on().proxy();
    const commandTimeout = 8_000;
    const lock = await (await on().service({ strategy })).acquire('k');
    const waiter = await on().service({ url: proxy.url, strategy, commandTimeout }, { waitTimeout: Infinity });
    const waiting = waiter.run('k', () => 'served').catch((error: unknown) => error);
    await waited('k');
    await sleep(commandTimeout);
    proxy.cut();
    await sleep(OUTAGE);
    await proxy.restore();
    await lock.release();
    expect(await waiting).toBe('served');
  });

  it('so does acquireWithin, which has to add a row', async () => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, strategy: 'transaction', commandTimeout: '30s' });
    const connection = await on().pool(1).connect();
    const within = transactionOn(connection, database.begin, async () => {
      proxy.cut();
      const acquiring = locks.acquireWithin((sql: string) => connection.query(sql), 'new');
      await sleep(OUTAGE);
      await proxy.restore();
      return acquiring;
    });
    await expect(within).resolves.toMatchObject({ fencingToken: expect.any(BigInt) });
  });
});
