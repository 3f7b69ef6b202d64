import type { LockBackendCase } from '../../../lib/testing';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNothingLeft, connectInspector, runCaseOn, type ZooKeeperDeployment } from './harness';

/**
 * The case that sends hundreds of requests at once, and therefore runs alone. The driver reads one reply per iteration of the event
 * loop, so concurrent cases on a busy machine would delay this case's heartbeat beyond the session timeout.
 */
const BURST_CASE = 'many are renewed together and answered in their order';

/** Starts a server for the current group of tests. Returns a function that returns its deployment. */
export function useSingleServer(): () => ZooKeeperDeployment {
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

  return () => place;
}

/** Runs the conformance cases on a single server. */
export function describeConformance(title: string, cases: readonly LockBackendCase[]): void {
  describe(title, () => {
    const place = useSingleServer();

    const burst = cases.find(({ name }) => name === BURST_CASE)!;
    const others = cases.filter((each) => each !== burst);

    for (const { name, run } of others) test.concurrent(name, () => runCaseOn(place(), run));

    test(BURST_CASE, () => runCaseOn(place(), burst.run));

    test('no session and no node is left', () => expectNothingLeft(place()));
  });
}
