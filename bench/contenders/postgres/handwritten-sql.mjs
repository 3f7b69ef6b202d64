import { randomBytes } from 'node:crypto';

export const tables = [
  'CREATE TABLE bare_transaction (key text PRIMARY KEY, fence bigint NOT NULL DEFAULT 0)',
  'CREATE TABLE bare_lease (key text PRIMARY KEY, holder text, expires_at timestamptz NOT NULL, fence bigint NOT NULL)',
  'CREATE TABLE bare_optimistic (key text PRIMARY KEY, version bigint NOT NULL)',
  'CREATE TABLE counter (id int PRIMARY KEY, value int NOT NULL)',
  'INSERT INTO counter VALUES (1, 0)',
];

const READ = 'SELECT value FROM counter WHERE id = $1';
const read = async (client, statement = READ) => (await client.query(statement, [1])).rows[0].value;
const write = (client, value) => client.query('UPDATE counter SET value = $1 WHERE id = $2', [value, 1]);

/** Reads and writes the counter row. */
export const increment = async (client) => write(client, (await read(client)) + 1);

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
    use(async (client) => {
      await client.query('BEGIN');
      await work(client);
      await client.query('COMMIT');
    });

  const strategies = {
    transaction: (key, section) =>
      inTransaction(async (client) => {
        await client.query(
          'INSERT INTO bare_transaction AS t VALUES ($1, 1) ON CONFLICT (key) DO UPDATE SET fence = t.fence + 1 RETURNING fence',
          [key],
        );
        await section();
      }),

    async lease(key, section) {
      const holder = `${owner}${calls++}`;
      await use((client) =>
        client.query(
          "INSERT INTO bare_lease AS t VALUES ($1, $2, clock_timestamp() + $3 * interval '1 ms', 1) ON CONFLICT (key) " +
            'DO UPDATE SET holder = excluded.holder, expires_at = excluded.expires_at, fence = t.fence + 1 ' +
            'WHERE t.expires_at < clock_timestamp() RETURNING fence',
          [key, holder, ttl],
        ),
      );
      await section();
      await use((client) =>
        client.query("UPDATE bare_lease SET holder = NULL, expires_at = '-infinity' WHERE key = $1 AND holder = $2", [
          key,
          holder,
        ]),
      );
    },

    optimistic: (key, section) =>
      inTransaction(async (client) => {
        const [row] = (await client.query('SELECT version FROM bare_optimistic WHERE key = $1', [key])).rows;
        await section();
        await (row
          ? client.query('UPDATE bare_optimistic SET version = version + 1 WHERE key = $1 AND version = $2', [
              key,
              row.version,
            ])
          : client.query('INSERT INTO bare_optimistic VALUES ($1, 1)', [key]));
      }),

    /** Locks the row of a hot key, without a fencing token. Inserts the row first, because a missing row cannot be locked. */
    async 'lock-row'(key, section) {
      if (!inserted.has(key)) {
        await use((client) =>
          client.query('INSERT INTO bare_transaction (key) VALUES ($1) ON CONFLICT DO NOTHING', [key]),
        );
        inserted.add(key);
      }
      await inTransaction(async (client) => {
        await client.query('SELECT 1 FROM bare_transaction WHERE key = $1 FOR UPDATE', [key]);
        await section(() => increment(client));
      });
    },

    /** Locks and reads the counter row in one statement. */
    'data-row': (_key, section) =>
      inTransaction(async (client) => {
        const value = await read(client, `${READ} FOR UPDATE`);
        await section(() => write(client, value + 1));
      }),
  };

  return { run: strategies[strategy], increment: (incrementInTransaction) => incrementInTransaction() };
}
