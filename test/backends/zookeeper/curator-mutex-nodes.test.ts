import { lockBackendCases } from '../../../lib/testing';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNothingLeft, placeAt, runCaseOn, type ZooKeeperPlace } from './harness';
import { essentials } from '../../support/conformance/case-samples';

describe('zookeeper, with the nodes of a mutex of Curator', () => {
  let server: ZooKeeperServer;
  let place: ZooKeeperPlace;

  beforeAll(async () => {
    server = await startZooKeeper();
    place = await placeAt([server]);
  });
  afterAll(async () => {
    place?.eye.close();
    await server?.stop();
  });

  for (const { name, run } of essentials(lockBackendCases(['acquire', 'fifo', 'handoff']))) {
    test.concurrent(name, () => runCaseOn(place, run, { curator: 'mutex' }));
  }

  test('no session and no node is left', () => expectNothingLeft(place));
});
