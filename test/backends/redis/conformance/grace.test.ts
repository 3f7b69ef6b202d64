import { lockBackendCases } from '../../../../lib/testing';
import { ALL_CAPABILITIES, onOneServer } from './harness';
import { describeStandalone } from './suites';

describe('redis with "grace"', () =>
  describeStandalone(lockBackendCases(ALL_CAPABILITIES), (server) => {
    const place = onOneServer(server);
    return { ...place, reach: (at) => ({ ...place.reach(at), grace: '2m' }) };
  }));
