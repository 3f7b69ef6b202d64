import { setTimeout as sleep } from 'node:timers/promises';
import { ReleaseStream } from '../../../lib/backends/mongodb/release-stream';
import { type MongoServer, type ReplicaSet, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { until } from '../../support/servers/until';
import { closeLater, collectionAt, documentsOf, isPoll, profile, serviceOn } from './support';

whereMongoRuns(describe)('waiters on a replica set', () => {
  let set: ReplicaSet;
  let server: MongoServer;

  beforeAll(async () => {
    set = await startReplicaSet({ size: 1 });
    server = set.members[0]!;
  });
  afterAll(() => set?.stop());

  const urlOf = (database: string): string => set.url.replace('/app', `/${database}`);

  async function hasStream(database: string): Promise<boolean> {
    const pipeline = [
      { $currentOp: { idleCursors: true } },
      { $match: { ns: `${database}.nestlock`, 'cursor.tailable': true } },
    ];
    return (await server.client.db('admin').aggregate(pipeline).toArray()).length > 0;
  }

  /** Listens for the releases of the key "k", and resolves when the change stream works. */
  async function listen(database: string): Promise<{ stream: ReleaseStream; wake: jest.Mock }> {
    const [stream, wake] = [closeLater(new ReleaseStream(collectionAt(urlOf(database)))), jest.fn()];
    stream.listen('lease:k', wake);
    await until('a change stream', () => stream.hasNotifications);
    return { stream, wake: wake.mockClear() };
  }

  test.each(['exclusive', 'shared'] as const)('the release of an awaited %s lock wakes the waiters', async (mode) => {
    const [holder, waiter] = [serviceOn({ url: urlOf(mode) }), serviceOn({ url: urlOf(mode) })];
    const lock = await holder.acquire('k', { mode });
    const waiting = waiter.acquire('k'); // keeps the lock, because its release would also send a notification
    await until('a waiter', () => documentsOf(server, mode).findOne({ _id: 'lease:k', awaited: true }));
    const { wake } = await listen(mode);
    await lock.release();
    await until('a notification', () => wake.mock.calls.length > 0, 30_000);
    expect(wake).toHaveBeenCalled();
    await (await waiting).release();
  });

  test('a waiter stops polling while the stream works, and the stream ends after the last waiter', async () => {
    const [holder, waiter] = [serviceOn({ url: urlOf('quiet') }), serviceOn({ url: urlOf('quiet') })];
    const lock = await holder.acquire('k');
    const operations = await profile(server, 'quiet');
    const attempts = async (): Promise<number> => (await operations()).filter(isPoll).length;
    const waiting = waiter.run('k', () => true);
    await until('a change stream', () => hasStream('quiet'));
    await until(
      'a second without an attempt',
      async () => (await attempts()) === (await sleep(1_000).then(attempts)),
      30_000,
    );
    await lock.release();
    expect(await waiting).toBe(true);
    await until('the end of the stream', async () => !(await hasStream('quiet')));
  });

  test('a waiter polls if the pool has only one connection', async () => {
    const url = `${urlOf('small')}&maxPoolSize=1`;
    const lock = await serviceOn({ url }).acquire('k');
    const operations = await profile(server, 'small');
    const waiting = serviceOn({ url }).run('k', () => true);
    await until('ten attempts', async () => (await operations()).filter(isPoll).length > 10);
    expect(await hasStream('small')).toBe(false);
    await lock.release();
    expect(await waiting).toBe(true);
  });

  test('waiters are woken when the collection is dropped, and the stream is opened again', async () => {
    await serviceOn({ url: urlOf('dropped') }).open();
    const { stream, wake } = await listen('dropped');
    await documentsOf(server, 'dropped').drop();
    await until('a notification', () => wake.mock.calls.length > 0);
    expect(await until('a new change stream', () => stream.hasNotifications)).toBe(true);
  });
});
