/** The first words of the statements: https://dev.mysql.com/doc/refman/8.4/en/implicit-commit.html */
const STATEMENTS = [
  // Definitions
  /alter|rename|truncate/,
  /create(?!\s+(?:or\s+replace\s+)?temporary)/,
  /drop(?!\s+(?:temporary|prepare))/,
  // Table maintenance. MariaDB's ANALYZE SELECT commits nothing.
  /(?:analyze|check|optimize|repair)\s+(?:(?:local|no_write_to_binlog)\s+)?(?:tables?|view)/,
  // Accounts
  /grant|revoke/,
  /set\s+(?:password|default\s+role)/,
  // Administration
  /flush|install|uninstall/,
  /reset(?!\s+persist)/,
  // Locks and transactions
  /lock\s+tables?/,
  /set\s+(?:(?:session|local)\s+|@@(?:session\.|local\.)?)?autocommit\s*:?=\s*(?:1|on|true)/,
];

const ONLY_IN_MYSQL = [/(?:cache|load)\s+index/, /(?:start|stop)\s+(?:replica|slave)/];

/** Matches the common statements that commit an open transaction implicitly. */
export const IMPLICIT_COMMITS = {
  mariaDb: startsWithAny(STATEMENTS),
  mysql: startsWithAny([...STATEMENTS, ...ONLY_IN_MYSQL]),
};

function startsWithAny(statements: readonly RegExp[]): RegExp {
  const alternatives = statements.map(({ source }) => source).join('|');
  return new RegExp(`^\\s*(?:${alternatives})\\b`, 'i');
}
