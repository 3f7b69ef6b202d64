import { lockBackendCases } from '../../../../lib/testing';
import { forSharedLeaseRule } from '../../../support/conformance/case-samples';
import { MYSQL_PRODUCT } from '../../../support/servers/mariadb';
import { expectNothingLeft, MARIADB, runCaseOn, type SqlServer } from '../harness';

describe(`${MYSQL_PRODUCT}, strategy lease`, () => {
  let server: SqlServer;

  beforeAll(async () => {
    server = await MARIADB.start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of forSharedLeaseRule(lockBackendCases(MARIADB.capabilities.lease))) {
    test.concurrent(name, () => runCaseOn(MARIADB, server, 'lease', run));
  }

  test('no connection and no lease is left', () => expectNothingLeft(MARIADB, server));
});
