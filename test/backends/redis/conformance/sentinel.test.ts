import { lockBackendCases } from '../../../../lib/testing';
import { EVERYTHING } from './harness';
import { describeSentinel } from './suites';
import { essentials } from '../../../support/conformance/case-samples';

describe('redis behind sentinels', () => describeSentinel(essentials(lockBackendCases(EVERYTHING))));
