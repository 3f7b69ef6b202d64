import * as redis from 'redis';
import * as redis5 from 'redis5';
import { lockBackendCases } from '../../lib/testing';
import { clusterBy, oneServerBy, sentinelBy } from '../conformance/node-redis-places';
import { EVERYTHING } from '../conformance/redis-harness';
import { clusterPlays, oneServerPlays, sentinelPlays } from '../conformance/redis-suites';
import { every } from './samples';

// Few behind sentinels: node-redis computes for 0.1 s each time that it asks them.
const cases = lockBackendCases(EVERYTHING);

describe('redis, with node-redis 6', () => oneServerPlays(every(5, cases), oneServerBy(redis)));
describe('redis, with node-redis 5', () => oneServerPlays(every(20, cases), oneServerBy(redis5)));
describe('redis cluster, with node-redis 6', () => clusterPlays(every(15, cases), clusterBy(redis)));
describe('redis cluster, with node-redis 5', () => clusterPlays(every(30, cases), clusterBy(redis5)));
describe('redis behind sentinels, with node-redis 6', () => sentinelPlays(every(90, cases), sentinelBy(redis)));
