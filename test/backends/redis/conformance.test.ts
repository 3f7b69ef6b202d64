import { lockBackendCases } from '../../../lib/testing';
import { ALL_CAPABILITIES } from '../memory/harness';
import { describeStandalone } from './conformance/suites';

describe('redis', () => describeStandalone(lockBackendCases(ALL_CAPABILITIES)));
