import { byHand } from './handwritten-sql.mjs';

/** Runs all handwritten statements on one connection. */
export async function create(pool, options) {
  const connection = await pool.getConnection();
  return byHand((work) => work(connection), options);
}
