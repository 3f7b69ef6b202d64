import { asUnavailable } from '../../../../lib/backends/kit/requests';

test.each([
  'Connection terminated due to connection timeout', // pg
  'timeout exceeded when trying to connect', // the pool of pg
  'connect ETIMEDOUT', // mysql2
])('the error of a driver that has waited too long names the option that helps: %s', (message) => {
  const error = asUnavailable('PostgreSQL', new Error(message));
  expect(error.message).toBe(
    `PostgreSQL could not be used: ${message}. If it needs longer, for example to wake up, raise "commandTimeout".`,
  );
});

test('other errors name no option', () => {
  expect(asUnavailable('MySQL', new Error('Too many connections')).message).toBe(
    'MySQL could not be used: Too many connections.',
  );
});
