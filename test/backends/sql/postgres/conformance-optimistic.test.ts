import { lockBackendCases } from '../../../../lib/testing';
import { expectNothingLeft, runCaseOn, POSTGRES, type SqlServer } from '../harness';

describe('postgres, strategy optimistic', () => {
  let server: SqlServer;

  beforeAll(async () => {
    server = await POSTGRES.start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of lockBackendCases(POSTGRES.capabilities.optimistic)) {
    test.concurrent(name, () => runCaseOn(POSTGRES, server, 'optimistic', run));
  }

  test('no connection and no lease is left', () => expectNothingLeft(POSTGRES, server));
});
