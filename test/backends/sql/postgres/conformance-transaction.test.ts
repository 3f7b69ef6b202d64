import { lockBackendCases } from '../../../../lib/testing';
import { expectNothingLeft, runCaseOn, POSTGRES, type SqlServer } from '../harness';

describe('postgres, strategy transaction', () => {
  let server: SqlServer;

  beforeAll(async () => {
    server = await POSTGRES.start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of lockBackendCases(POSTGRES.capabilities.transaction)) {
    test.concurrent(name, () => runCaseOn(POSTGRES, server, 'transaction', run));
  }

  test('no connection and no lease is left', () => expectNothingLeft(POSTGRES, server));
});
