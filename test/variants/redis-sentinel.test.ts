import { lockBackendCases } from '../../lib/testing';
import { EVERYTHING } from '../conformance/redis-harness';
import { sentinelPlays } from '../conformance/redis-suites';
import { essentials } from './samples';

describe('redis behind sentinels', () => sentinelPlays(essentials(lockBackendCases(EVERYTHING))));
