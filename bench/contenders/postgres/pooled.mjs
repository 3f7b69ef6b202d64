import { byHand } from './handwritten-sql.mjs';

/** Takes a connection from the pool for each handwritten transaction or standalone statement. */
export const create = (pool, options) =>
  byHand(async (work) => {
    const client = await pool.connect();
    try {
      return await work(client);
    } finally {
      client.release();
    }
  }, options);
