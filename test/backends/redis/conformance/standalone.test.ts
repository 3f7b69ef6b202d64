import { lockBackendCases } from '../../../../lib/testing';
import { EVERYTHING } from './harness';
import { describeStandalone } from './suites';

describe('redis', () => describeStandalone(lockBackendCases(EVERYTHING)));
