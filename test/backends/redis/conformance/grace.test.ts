import { lockBackendCases } from '../../../../lib/testing';
import { EVERYTHING, onOneServer } from './harness';
import { describeStandalone } from './suites';

describe('redis with "grace"', () =>
  describeStandalone(lockBackendCases(EVERYTHING), (server) => {
    const place = onOneServer(server);
    return { ...place, reach: (at) => ({ ...place.reach(at), grace: '2m' }) };
  }));
