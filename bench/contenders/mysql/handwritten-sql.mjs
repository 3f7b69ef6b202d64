import { randomBytes } from 'node:crypto';

export const tables = [
  'CREATE TABLE bare_transaction (id VARCHAR(255) PRIMARY KEY, fence BIGINT NOT NULL DEFAULT 0)',
  'CREATE TABLE bare_lease (id VARCHAR(255) PRIMARY KEY, holder VARCHAR(64), expires_at DATETIME(6) NOT NULL, fence BIGINT NOT NULL)',
  'CREATE TABLE bare_optimistic (id VARCHAR(255) PRIMARY KEY, version BIGINT NOT NULL)',
  'CREATE TABLE counter (id INT PRIMARY KEY, value INT NOT NULL)',
  'INSERT INTO counter VALUES (1, 0)',
];

const READ = 'SELECT value FROM counter WHERE id = ?';
const read = async (connection, statement = READ) => (await connection.query(statement, [1]))[0][0].value;
const write = (connection, value) => connection.query('UPDATE counter SET value = ? WHERE id = ?', [value, 1]);

/** Reads and writes the counter row. */
export const increment = async (connection) => write(connection, (await read(connection)) + 1);

const EXPIRED = 'expires_at < UTC_TIMESTAMP(6)';

/**
 * Creates the handwritten equivalent of a strategy, without waiting logic, renewal or checks.
 *
 * @param use - a function that calls its callback with a database connection
 */
export function byHand(use, { ttl, strategy }) {
  const inserted = new Set();
  const owner = randomBytes(16).toString('hex');
  let calls = 0;

  const inTransaction = (work) =>
    use(async (connection) => {
      await connection.query('START TRANSACTION');
      await work(connection);
      await connection.query('COMMIT');
    });

  const strategies = {
    transaction: (key, section) =>
      inTransaction(async (connection) => {
        await connection.query(
          'INSERT INTO bare_transaction VALUES (?, LAST_INSERT_ID(1)) ON DUPLICATE KEY UPDATE fence = LAST_INSERT_ID(fence + 1)',
          [key],
        );
        await section();
      }),

    async lease(key, section) {
      const holder = `${owner}${calls++}`;
      await use((connection) =>
        connection.query(
          'INSERT INTO bare_lease VALUES (?, ?, UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND, LAST_INSERT_ID(1)) ' +
            `ON DUPLICATE KEY UPDATE fence = IF(${EXPIRED}, LAST_INSERT_ID(fence + 1), fence + LAST_INSERT_ID(0)), ` +
            `holder = IF(${EXPIRED}, VALUES(holder), holder), expires_at = IF(${EXPIRED}, VALUES(expires_at), expires_at)`,
          [key, holder, ttl * 1_000],
        ),
      );
      await section();
      await use((connection) =>
        connection.query("UPDATE bare_lease SET holder = NULL, expires_at = '1970-01-01' WHERE id = ? AND holder = ?", [
          key,
          holder,
        ]),
      );
    },

    optimistic: (key, section) =>
      inTransaction(async (connection) => {
        const [[row]] = await connection.query('SELECT version FROM bare_optimistic WHERE id = ?', [key]);
        await section();
        await (row
          ? connection.query('UPDATE bare_optimistic SET version = version + 1 WHERE id = ? AND version = ?', [
              key,
              row.version,
            ])
          : connection.query('INSERT INTO bare_optimistic VALUES (?, 1)', [key]));
      }),

    /** Locks the row of a hot key, without a fencing token. Inserts the row first, because a missing row cannot be locked. */
    async 'lock-row'(key, section) {
      if (!inserted.has(key)) {
        await use((connection) => connection.query('INSERT IGNORE INTO bare_transaction (id) VALUES (?)', [key]));
        inserted.add(key);
      }
      await inTransaction(async (connection) => {
        await connection.query('SELECT 1 FROM bare_transaction WHERE id = ? FOR UPDATE', [key]);
        await section(() => increment(connection));
      });
    },

    /** Locks and reads the counter row in one statement. */
    'data-row': (_key, section) =>
      inTransaction(async (connection) => {
        const value = await read(connection, `${READ} FOR UPDATE`);
        await section(() => write(connection, value + 1));
      }),
  };

  return { run: strategies[strategy], increment: (incrementInTransaction) => incrementInTransaction() };
}
