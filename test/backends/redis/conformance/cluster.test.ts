import { lockBackendCases } from '../../../../lib/testing';
import { EVERYTHING } from './harness';
import { describeCluster } from './suites';
import { essentials } from '../../../support/conformance/case-samples';

describe('redis cluster', () => describeCluster(essentials(lockBackendCases(EVERYTHING))));
