import { lockBackendCases } from '../../../../lib/testing';
import { essentials } from '../../../support/conformance/case-samples';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { onOneServer } from './harness';
import { describeStandalone } from './suites';

describe('redis with "grace"', () =>
  describeStandalone(essentials(lockBackendCases(ALL_CAPABILITIES)), (server) => {
    const place = onOneServer(server);
    return { ...place, reach: (at) => ({ ...place.reach(at), grace: '2m' }) };
  }));
