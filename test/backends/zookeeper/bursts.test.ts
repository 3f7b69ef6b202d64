// Many callers of one key. The tests count the node names in the server's replies, so the machine's load does not matter.
import { Requests } from '../../../lib/backends/zookeeper/requests';
import type { Lock } from '../../../lib/core/lock';
import { until } from '../../support/servers/until';
import { nodesOn, proxyOf, serviceOn, untilQueued, useZooKeeper } from './support';

const zookeeper = useZooKeeper();
const CALLERS = 400;
const open = (connect = zookeeper.server.connectString, sessionTimeout = 60_000) =>
  serviceOn({ connect, sessionTimeout, commandTimeout: '2m' }, { ttl: 60_000, waitTimeout: '2m' });
const listings = jest.spyOn(Requests.prototype, 'children');

/** Returns how many names the server has listed for each caller. With one listing per caller, that is `CALLERS / 2` or more. */
async function namesPerCaller(): Promise<number> {
  const replies = await Promise.allSettled(listings.mock.results.map(({ value }) => value as Promise<{ names: [] }>));
  return replies.reduce((sum, each) => sum + (each.status === 'fulfilled' ? each.value.names.length : 0), 0) / CALLERS;
}

const releaseAll = (held: readonly Lock[]) => Promise.all(held.map((lock) => lock.release()));

beforeEach(() => listings.mockClear());

describe.each([
  ['readers', { mode: 'shared' }],
  ['permits', { permits: 2 * CALLERS }],
] as const)('%s', (_, options) => {
  it('of a free lock share their listings, but not their tokens', async () => {
    const locks = await open();
    const held = await Promise.all(Array.from({ length: CALLERS }, () => locks.acquire('k', options)));
    expect(await namesPerCaller()).toBeLessThan(40);
    expect(await nodesOn(zookeeper.server, 'k')).toHaveLength(CALLERS);
    expect(new Set(held.map(({ fencingToken }) => fencingToken)).size).toBe(CALLERS);
    await releaseAll(held);
  });

  it('between two writers share their listings, and keep the order of grants and tokens', async () => {
    const [writers, locks] = [await open(), await open()];
    const first = await writers.acquire('k');
    const reading = Promise.all(Array.from({ length: CALLERS }, () => locks.acquire('k', options)));
    await untilQueued(zookeeper.server, 'k', CALLERS + 1);
    const writing = (await open()).acquire('k');
    await untilQueued(zookeeper.server, 'k', CALLERS + 2);
    await first.release();
    const held = await reading;
    expect(await namesPerCaller()).toBeLessThan(40);
    expect(await writers.inspect('k')).toMatchObject({ holders: { length: CALLERS }, waiters: 1 });
    await releaseAll(held);
    const last = await writing;
    expect(held.filter(({ fencingToken: token }) => token <= first.fencingToken || token >= last.fencingToken)).toEqual(
      [],
    );
    await last.release();
  });
});

it('the bursts of two processes do not exceed the permits', async () => {
  const services = [await open(), await open()];
  const attempts = Array.from({ length: CALLERS }, (_, i) => services[i % 2]!.tryAcquire('k', { permits: 300 }));
  const held = (await Promise.all(attempts)).filter((lock) => lock !== null);
  expect(held).toHaveLength(300);
  await releaseAll(held);
});

it('callers whose replies were lost share the search for their nodes, and leave no duplicates', async () => {
  const proxy = await proxyOf(zookeeper.server);
  const locks = await open(proxy.connectString, 20_000); // the test ends only when this session has expired
  const first = await locks.acquire('k', { mode: 'shared' });
  proxy.drop('replies');
  const reading = Promise.all(Array.from({ length: CALLERS }, () => locks.acquire('k', { mode: 'shared' })));
  await untilQueued(zookeeper.server, 'k', CALLERS + 1);
  proxy.cut();
  await proxy.restore();
  const held = await reading;
  expect(await namesPerCaller()).toBeLessThan(CALLERS / 4);
  await releaseAll([first, ...held]);
  await until('no nodes', async () => (await nodesOn(zookeeper.server)).length === 0);
});
