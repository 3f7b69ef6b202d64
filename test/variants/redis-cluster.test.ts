import { lockBackendCases } from '../../lib/testing';
import { EVERYTHING } from '../conformance/redis-harness';
import { clusterPlays } from '../conformance/redis-suites';
import { essentials } from './samples';

describe('redis cluster', () => clusterPlays(essentials(lockBackendCases(EVERYTHING))));
