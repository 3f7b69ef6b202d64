import { lockBackendCases } from '../../../../lib/testing';
import { forceBatches, LEASE_BATCHES, ONCE_BATCHES } from '../../../support/forced-batches';
import { WorkLog } from '../../../support/work-log';
import { expectNothingLeft, runCaseOn, type SqlKind, type SqlServer } from '../harness';

/** Runs the conformance cases of the strategy `lease`, and sends every request in a batch. */
export function describeConformanceWithBatches(kind: SqlKind): void {
  describe('strategy lease, with batches forced', () => {
    const log = new WorkLog();
    let server: SqlServer;

    beforeAll(async () => {
      forceBatches(log.file);
      server = await kind.start();
    });
    afterAll(async () => {
      log.delete();
      await server?.stop();
    });

    for (const { name, run } of lockBackendCases(kind.capabilities.lease)) {
      test.concurrent(name, () => runCaseOn(kind, server, 'lease', run));
    }

    test('batches were sent', () => expect(log.missing([...LEASE_BATCHES, ...ONCE_BATCHES])).toEqual([]));
    test('no connection and no lease is left', () => expectNothingLeft(kind, server));
  });
}
