import { lockBackendCases } from '../../../../lib/testing';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { describeSentinel } from './suites';
import { essentials } from '../../../support/conformance/case-samples';

describe('redis behind sentinels', () => describeSentinel(essentials(lockBackendCases(ALL_CAPABILITIES))));
