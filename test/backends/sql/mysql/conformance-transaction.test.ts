import { lockBackendCases } from '../../../../lib/testing';
import { MYSQL_PRODUCT } from '../../../support/servers/mariadb';
import { expectNothingLeft, MARIADB, runCaseOn, type SqlServer } from '../harness';

describe(`${MYSQL_PRODUCT}, strategy transaction`, () => {
  let server: SqlServer;

  beforeAll(async () => {
    server = await MARIADB.start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of lockBackendCases(MARIADB.capabilities.transaction)) {
    // Skips this case: the backend refuses shared locks on MySQL, but only after it has connected and can tell MySQL from MariaDB.
    if (name.includes('shared claim is refused')) continue;
    test.concurrent(name, () => runCaseOn(MARIADB, server, 'transaction', run));
  }

  test('no connection and no lease is left', () => expectNothingLeft(MARIADB, server));
});
