import { lockBackendCases } from '../../../../lib/testing';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { describeCluster, describeStandalone, describeSentinel } from './suites';
import { essentials, every } from '../../../support/conformance/case-samples';

jest.mock('ioredis', () => jest.requireActual<object>('ioredis5'));

const cases = essentials(lockBackendCases(ALL_CAPABILITIES));

describe('redis, with ioredis 5', () => describeStandalone(cases));
describe('redis cluster, with ioredis 5', () => describeCluster(every(4, cases)));
describe('redis behind sentinels, with ioredis 5', () => describeSentinel(every(6, cases)));
