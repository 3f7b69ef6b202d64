import { allContenders } from '../contenders/sql.mjs';
import { versionsOf } from '../environment.mjs';
import { startMariaDb } from '../servers/mariadb.mjs';
import { startPostgres } from '../servers/postgres.mjs';
import { startProxy } from '../servers/proxy.mjs';
import { sum } from '../statistics.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

const TTL = 30_000;
const LATENCY_MS = 1;

export const openPostgres = ({ plan }) => openSql({ system: 'postgres', start: startPostgres, plan, driver: 'pg' });
export const openMysql = ({ plan }) => openSql({ system: 'mysql', start: startMariaDb, plan, driver: 'mysql2' });

/** Starts a database, and returns the context of its cases. */
async function openSql({ system, start, plan, driver }) {
  const { url, stop } = await start();
  const { connect } = await import(`../contenders/${system}/connection.mjs`);
  const version = await createTables(system, connect(url));
  let proxy;

  const benchAt = (address) => ({
    // `usedKeys` locks the contended key once before each round, so that the key's row already exists during the measurement.
    plan: { ...plan, usedKeys: true },
    contenders: allContenders(),
    workers(library, count = 1) {
      const [file, strategy] = library.split(' ');
      return new Workers(library, count, () => nodeWorker(system, file, address, String(TTL), strategy));
    },
    async startCount() {
      return async (results) => sum(results.flatMap(({ commands }) => Object.values(commands)));
    },
  });

  return {
    ...benchAt(url),
    server: { system, url, ttl: TTL },

    /** Returns the same context, with all connections going through the proxy. */
    async withLatency() {
      proxy ??= await startProxy(url, LATENCY_MS, (address) => {
        const pool = connect(address);
        return { ping: () => pool.query('SELECT 1'), close: () => pool.end() };
      });
      return benchAt(proxy.url);
    },

    async facts() {
      return [
        [system === 'mysql' ? 'MariaDB' : 'PostgreSQL', version],
        ...versionsOf(driver),
        ...(proxy ? [['Median round trip of `SELECT 1`', proxy.times]] : []),
      ];
    },

    close() {
      proxy?.stop();
      stop();
    },
  };
}

/** Creates the tables of the handwritten contenders, and returns the version of the server. */
async function createTables(system, pool) {
  const { tables } = await import(`../contenders/${system}/handwritten-sql.mjs`);
  for (const table of tables) await pool.query(table);
  const answer = await pool.query('SELECT version() AS version');
  await pool.end();
  const { version } = (answer.rows ?? answer[0])[0];
  return /[\d.]+/.exec(version)[0];
}
