import { lockBackendCases } from '../../../lib/testing';
import { ADMISSION, forceBacklog } from '../../support/forced-backlog';
import { WorkLog } from '../../support/work-log';
import { describeConformance } from './conformance';
import { SESSIONS } from './harness';

const log = new WorkLog();

beforeAll(() => forceBacklog(log.file));
afterAll(() => log.delete());

describeConformance('zookeeper, with a backlog forced', lockBackendCases(SESSIONS));

test('claims were admitted from the backlog', () => expect(log.missing([ADMISSION])).toEqual([]));
