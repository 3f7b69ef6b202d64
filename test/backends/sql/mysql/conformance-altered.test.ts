import { lockBackendCases } from '../../../../lib/testing';
import { essentials } from '../../../support/conformance/case-samples';
import { MYSQL_PRODUCT } from '../../../support/servers/mariadb';
import { expectNothingLeft, MARIADB, runCaseOn, type SqlServer } from '../harness';
import { type Alteration, alteredTable } from './altered-tables';

describe.each<Alteration>(['converted to utf8mb4_bin', 'with audit triggers'])(
  `${MYSQL_PRODUCT}, a table %s`,
  (alteration) => {
    let server: SqlServer;

    beforeAll(async () => {
      server = await MARIADB.start();
      for (const statement of alteredTable('nestlock', alteration)) await server.query(statement);
    });
    afterAll(() => server?.stop());

    for (const strategy of ['lease', 'transaction', 'optimistic'] as const) {
      const cases = lockBackendCases(MARIADB.capabilities[strategy]);
      for (const { name, run } of essentials(cases)) {
        test.concurrent(`${strategy}: ${name}`, () => runCaseOn(MARIADB, server, strategy, run));
      }
    }

    test('no connection and no lease is left', () => expectNothingLeft(MARIADB, server));
  },
);
