import { isUnsent } from '../../../../lib/backends/kit/requests';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { createClient } from '../../../../lib/backends/mongodb/client';
import { RequestQueue } from '../../../../lib/backends/mongodb/request-queue';
import { FakeClock } from '../../../../lib/testing';

/** Creates a queue for one connection, and adds the requests a, b and c. */
function setUp(commandTimeout = 25_000) {
  const clock = new FakeClock();
  const dialect = { name: 'MongoDB', isRefusal: () => false };
  const queue = new RequestQueue({ clock, timeouts: new Timeouts(clock), commandTimeout, dialect }, () => 1);
  const requests = new Map<string, { resolve(): void; reject(error: Error): void }>();
  const errors = new Map<string, unknown>();

  const run = (name: string, isUrgent = false): void => {
    const send = () => new Promise<void>((resolve, reject) => requests.set(name, { resolve, reject }));
    queue.run(send, isUrgent).catch((error: unknown) => errors.set(name, error));
  };
  for (const name of ['a', 'b', 'c']) run(name);

  return { clock, run, requests, errors, sent: () => [...requests.keys()] };
}

test('requests wait for a connection in order, but a renewal is sent at once', async () => {
  const { clock, run, requests, sent } = setUp();
  requests.get('a')!.resolve();
  await clock.advance(0);
  run('renewal', true);
  expect(sent()).toEqual(['a', 'b', 'renewal']);
});

test('requests that hang on a silent primary stop blocking the queue after a second', async () => {
  const { clock, sent } = setUp();
  await clock.advance(999);
  expect(sent()).toEqual(['a']);
  await clock.advance(1);
  expect(sent()).toEqual(['a', 'b']);
});

test.each([
  ['MongoNetworkError', ['a', 'b', 'c']],
  ['MongoServerError', ['a', 'b']],
])('after a %s, the driver has received %j', async (name, expected) => {
  const { clock, requests, sent } = setUp();
  requests.get('a')!.reject(Object.assign(new Error('failed'), { name }));
  await clock.advance(0);
  expect(sent()).toEqual(expected);
});

test('only a request that times out in the queue counts as unsent, and that request is never sent', async () => {
  const { clock, requests, errors, sent } = setUp(500);
  requests.get('a')!.resolve();
  await clock.advance(60_000);
  expect(sent()).toEqual(['a', 'b']);
  expect([...errors.keys()].sort()).toEqual(['b', 'c']);
  expect(isUnsent(errors.get('b'))).toBe(false);
  expect(isUnsent(errors.get('c'))).toBe(true);
});

test.each([
  ['Sharded', 30],
  ['ReplicaSetWithPrimary', 10],
])('with three servers in the topology %s, pools of 10 serve %d requests', (type, connections) => {
  const target = 'mongodb://localhost/app?maxPoolSize=10';
  const link = createClient({ target, options: undefined, collection: 'nestlock', commandTimeout: 25_000 });
  const servers = new Map(['a', 'b', 'c'].map((host) => [host, {}]));
  link.client.emit('topologyDescriptionChanged', { newDescription: { type, servers } } as never);
  expect(link.connections).toBe(connections);
});
