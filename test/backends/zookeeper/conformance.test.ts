import { lockBackendCases } from '../../../lib/testing';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNothingLeft, connectInspector, runCaseOn, SESSIONS, type ZooKeeperDeployment } from './harness';

describe('zookeeper', () => {
  let server: ZooKeeperServer;
  let place: ZooKeeperDeployment;

  beforeAll(async () => {
    server = await startZooKeeper();
    place = await connectInspector([server]);
  });
  afterAll(async () => {
    place?.inspector.close();
    await server?.stop();
  });

  for (const { name, run } of lockBackendCases(SESSIONS)) test.concurrent(name, () => runCaseOn(place, run));

  test('no session and no node is left', () => expectNothingLeft(place));
});
