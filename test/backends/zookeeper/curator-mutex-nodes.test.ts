import { lockBackendCases } from '../../../lib/testing';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNothingLeft, connectInspector, runCaseOn, type ZooKeeperDeployment } from './harness';
import { essentials } from '../../support/conformance/case-samples';

describe('zookeeper, with the nodes of a mutex of Curator', () => {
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

  for (const { name, run } of essentials(lockBackendCases(['acquire', 'fifo', 'handoff']))) {
    test.concurrent(name, () => runCaseOn(place, run, { curator: 'mutex' }));
  }

  test('no session and no node is left', () => expectNothingLeft(place));
});
