import { lockBackendCases } from '../../../lib/testing';
import { useSingleServer } from './conformance';
import { expectNothingLeft, runCaseOn } from './harness';
import { essentials } from '../../support/conformance/case-samples';

describe('zookeeper, with the nodes of a mutex of Curator', () => {
  const place = useSingleServer();

  for (const { name, run } of essentials(lockBackendCases(['acquire', 'fifo', 'handoff']))) {
    test.concurrent(name, () => runCaseOn(place(), run, { curator: 'mutex' }));
  }

  test('no session and no node is left', () => expectNothingLeft(place()));
});
