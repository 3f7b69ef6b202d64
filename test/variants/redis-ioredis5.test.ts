import { lockBackendCases } from '../../lib/testing';
import { EVERYTHING } from '../conformance/redis-harness';
import { clusterPlays, oneServerPlays, sentinelPlays } from '../conformance/redis-suites';
import { essentials, every } from './samples';

jest.mock('ioredis', () => jest.requireActual<object>('ioredis5'));

const cases = essentials(lockBackendCases(EVERYTHING));

describe('redis, with ioredis 5', () => oneServerPlays(cases));
describe('redis cluster, with ioredis 5', () => clusterPlays(every(4, cases)));
describe('redis behind sentinels, with ioredis 5', () => sentinelPlays(every(6, cases)));
