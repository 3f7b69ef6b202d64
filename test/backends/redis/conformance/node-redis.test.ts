import * as redis from 'redis';
import * as redis5 from 'redis5';
import { lockBackendCases } from '../../../../lib/testing';
import { clusterBy, oneServerBy, sentinelBy } from './node-redis-targets';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { describeCluster, describeStandalone, describeSentinel } from './suites';
import { every } from '../../../support/conformance/case-samples';

// Only a few cases run with Sentinel, because node-redis uses 0.1 s of CPU time whenever it queries the sentinels.
const cases = lockBackendCases(ALL_CAPABILITIES);

describe('redis, with node-redis 6', () => describeStandalone(every(5, cases), oneServerBy(redis)));
describe('redis, with node-redis 5', () => describeStandalone(every(20, cases), oneServerBy(redis5)));
describe('redis cluster, with node-redis 6', () => describeCluster(every(15, cases), clusterBy(redis)));
describe('redis cluster, with node-redis 5', () => describeCluster(every(30, cases), clusterBy(redis5)));
describe('redis behind sentinels, with node-redis 6', () => describeSentinel(every(90, cases), sentinelBy(redis)));
