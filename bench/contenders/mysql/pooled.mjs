import { byHand } from './handwritten-sql.mjs';

/** Takes a connection from the pool for each handwritten transaction or standalone statement. */
export const create = (pool, options) =>
  byHand(async (work) => {
    const connection = await pool.getConnection();
    try {
      return await work(connection);
    } finally {
      connection.release();
    }
  }, options);
