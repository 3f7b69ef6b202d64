import { lockBackendCases } from '../../../../lib/testing';
import { expectNothingLeft, runCaseOn, POSTGRES, type SqlServer } from '../harness';

describe('postgres, strategy lease', () => {
  let server: SqlServer;

  beforeAll(async () => {
    server = await POSTGRES.start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of lockBackendCases(POSTGRES.capabilities.lease)) {
    test.concurrent(name, () => runCaseOn(POSTGRES, server, 'lease', run));
  }

  test('no connection and no lease is left', () => expectNothingLeft(POSTGRES, server));
});
