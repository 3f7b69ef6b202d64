import { byHand } from './handwritten-sql.mjs';

/** Runs all handwritten statements on one connection. */
export async function create(pool, options) {
  const client = await pool.connect();
  return byHand((work) => work(client), options);
}
