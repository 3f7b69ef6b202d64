import { startZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper';
import { startCurator } from './curator';
import { startKazoo } from './kazoo';
import { type LockWorker } from './worker';

describe.each([
  ['Curator', startCurator, { mutex: /_c_[0-9a-f-]{36}-lock-/, read: /-__READ__/, write: /-__WRIT__/ }],
  ['kazoo', startKazoo, { mutex: /[0-9a-f]{32}__lock__/, read: /__rlock__/, write: /__lock__/ }],
])('a process with locks of %s', (_, start, names) => {
  let server: ZooKeeperServer;
  let worker: LockWorker;

  beforeAll(async () => {
    server = await startZooKeeper();
    worker = await start(server.connectString);
  });
  afterAll(async () => {
    await worker?.stop();
    await server?.stop();
  });

  it.each(['mutex', 'read', 'write'] as const)('creates a node with the expected name for "%s"', async (kind) => {
    const held = await worker.acquire(kind, `/locks/${kind}`);
    const node = new RegExp(`/locks/${kind}/\\S*${names[kind].source}\\d{10}$`, 'm');
    expect(await server.fourLetter('dump')).toMatch(node);
    await worker.release(held!);
    expect(await server.fourLetter('dump')).not.toContain(`/locks/${kind}/`);
  });
});
