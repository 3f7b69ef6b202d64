import { lockBackendCases } from '../../lib/testing';
import { startZooKeeperEnsemble, type ZooKeeperEnsemble } from '../servers/zookeeper-ensemble';
import { expectNothingLeft, placeAt, playOn, SESSIONS, type ZooKeeperPlace } from '../conformance/zookeeper-harness';
import { essentials } from './samples';

describe('zookeeper, an ensemble of three', () => {
  let ensemble: ZooKeeperEnsemble;
  let place: ZooKeeperPlace;

  beforeAll(async () => {
    ensemble = await startZooKeeperEnsemble({ isolable: false });
    place = await placeAt(ensemble.servers);
  });
  afterAll(async () => {
    place?.eye.close();
    await ensemble?.stop();
  });

  for (const { name, run } of essentials(lockBackendCases(SESSIONS))) {
    test.concurrent(name, () => playOn(place, run));
  }

  test('no session and no node is left', () => expectNothingLeft(place));
});
