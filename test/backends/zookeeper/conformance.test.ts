import { lockBackendCases } from '../../../lib/testing';
import { describeConformance } from './conformance';
import { SESSIONS } from './harness';

describeConformance('zookeeper', lockBackendCases(SESSIONS));
