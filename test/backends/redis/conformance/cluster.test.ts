import { lockBackendCases } from '../../../../lib/testing';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { describeCluster } from './suites';
import { essentials } from '../../../support/conformance/case-samples';

describe('redis cluster', () => describeCluster(essentials(lockBackendCases(ALL_CAPABILITIES))));
