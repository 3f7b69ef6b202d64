import { asUnavailable } from '../../../../lib/backends/kit/requests';
import type { MysqlConnection } from '../../../../lib/backends/sql/mysql/connection';
import { MysqlPools } from '../../../../lib/backends/sql/mysql/pool';

test.each([
  'Connection terminated due to connection timeout', // pg
  'timeout exceeded when trying to connect', // the pool of pg
  'connect ETIMEDOUT', // mysql2
])('the error of a driver that has waited too long names the option that helps: %s', (message) => {
  const error = asUnavailable('PostgreSQL', new Error(message));
  expect(error.message).toBe(
    `PostgreSQL could not be used: ${message}. If it needs longer, for example to wake up, raise "commandTimeout" (in the CLI, try again).`,
  );
});

test('other errors name no option', () => {
  expect(asUnavailable('MySQL', new Error('Too many connections')).message).toBe(
    'MySQL could not be used: Too many connections.',
  );
});

// Only MySQL has this fault, so `mysql/altered-tables.test.ts` shows it only in the matrix.
test('a prepared statement whose parameters have an obsolete collation is sent again as text', async () => {
  const error = Object.assign(new Error("Illegal mix of collations for operation 'if'"), { errno: 1267 });
  const query = jest.fn(async () => []);
  const connection = { execute: () => Promise.reject(error), query } as unknown as MysqlConnection;

  await new MysqlPools({} as never).run(connection, 'SELECT ?', 0, { values: ['k'] });
  expect(query).toHaveBeenCalledWith("SELECT 'k'");
});
