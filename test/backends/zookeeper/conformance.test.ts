import { lockBackendCases } from '../../../lib/testing';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNothingLeft, placeAt, runCaseOn, SESSIONS, type ZooKeeperPlace } from './harness';

describe('zookeeper', () => {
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

  for (const { name, run } of lockBackendCases(SESSIONS)) test.concurrent(name, () => runCaseOn(place, run));

  test('no session and no node is left', () => expectNothingLeft(place));
});
