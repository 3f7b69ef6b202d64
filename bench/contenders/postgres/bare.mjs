import { byHand } from './handwritten-sql.mjs';

/** Creates the handwritten SQL lock that runs all its statements on a single connection. */
export async function create(pool, options) {
  const client = await pool.connect();
  return byHand((work) => work(client), options);
}
