import { Requests } from '../../../lib/backends/zookeeper/requests';
import { serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();
const open = () => serviceOn({ connect: zookeeper.server.connectString, sessionTimeout: 60_000 }, { ttl: 60_000 });

afterEach(() => jest.restoreAllMocks());

/** Runs the action. Returns its requests for locks, grouped into round trips: a group ends when the first of its replies arrives. */
async function roundTripsOf(action: () => Promise<unknown>): Promise<string[][]> {
  const trips: string[][] = [[]];
  for (const name of ['create', 'children', 'inspectChildren', 'remove'] as const) {
    const send = Requests.prototype[name] as (...args: unknown[]) => Promise<never>;
    jest.spyOn(Requests.prototype, name).mockImplementation(function (this: Requests, ...args: unknown[]) {
      const trip = trips.at(-1)!;
      if (!String(args[0]).includes('%sessions')) trip.push(name);
      return send.apply(this, args).finally(() => trip === trips.at(-1) && trips.push([]));
    });
  }
  await action();
  jest.restoreAllMocks();
  return trips.filter(({ length }) => length > 0);
}

it('a free lock takes two round trips, and only the first use of a key creates its node', async () => {
  const locks = await open();
  await locks.run('connects', () => undefined);
  for (const key of ['a', 'b']) {
    const run = () => roundTripsOf(() => locks.run(key, () => undefined));
    expect(await run()).toEqual([['create', 'create', 'children'], ['remove']]);
    expect(await run()).toEqual([['create', 'children'], ['remove']]);
  }
});

it('list inspects many locks in each round trip', async () => {
  const locks = await open();
  await Promise.all(Array.from({ length: 250 }, (_, i) => locks.run(`order:${i}`, () => undefined)));
  const [lock, keys] = [await locks.acquire('order:7'), [] as string[]];
  const trips = await roundTripsOf(async () => {
    for await (const { key } of locks.list()) keys.push(key);
  });
  expect(keys).toEqual(['order:7']);
  expect(trips).toHaveLength(4);
  await lock.release();
});
