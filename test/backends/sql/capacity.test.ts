// Tests the error and the example of docs/capacity.md.
import { blockWith } from '../../docs/pages';
import { run } from '../../docs/run';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { useDatabase } from './support';

describe.each(DATABASES)('$name: many keys at once', (database) => {
  const on = useDatabase(database);

  /** Starts calls on different keys while no reply arrives, and resolves with the messages of their errors. */
  async function timeoutsOf(count: number): Promise<string[]> {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, commandTimeout: '3s' });
    await until('a connection', () => locks.run('connect', () => true).catch(() => false));

    proxy.hold('replies');
    const calls = Array.from({ length: count }, (_, i) =>
      locks.run(`${count}:${i}`, () => 'granted', { mode: 'shared' }),
    );
    const messages = await Promise.all(calls.map((call) => call.catch(String)));
    await proxy.restore();
    return messages;
  }

  it('a timeout names the requests that wait for a connection', async () => {
    const withAdvice = /did not answer within 3000 ms.* waiting for nestlock's own connections.* fewer/;
    expect(await timeoutsOf(100)).toContainEqual(expect.stringMatching(withAdvice));
  });

  it('the timeout of a lone call does not blame other requests', async () => {
    expect(await timeoutsOf(1)).toEqual([
      expect.stringMatching(/^LockUnavailableError.*"commandTimeout" \(in the CLI, try again\)\.$/),
    ]);
  });

  it('the example processes 1,500 keys, 50 at a time', async () => {
    const locks = await on().service({ commandTimeout: '1m' }, { ttl: '5m' });
    let pending = 0;
    let mostPending = 0;
    const countedRun: typeof locks.run = (...args) => {
      pending++;
      mostPending = Math.max(mostPending, pending);
      return locks.run(...args).finally(() => pending--);
    };
    const context = { locks: { run: countedRun }, work: async ({ key }: { key: string }) => key };
    const { processOrders } = await run(blockWith('docs/capacity.md', 'processOrders'), { context });

    const ids = Array.from({ length: 1_500 }, (_, i) => i);
    const outcomes: { id: number }[] = await processOrders(ids);
    outcomes.sort((a, b) => a.id - b.id);
    expect(outcomes).toEqual(ids.map((id) => ({ id, result: `order:${id}` })));
    expect(mostPending).toBe(50);
  });
});
