import pg from 'pg';

/** The number of calls to the driver. A call with several statements counts once. */
export const commands = { query: 0 };

const { query } = pg.Client.prototype;

pg.Client.prototype.query = function (...args) {
  commands.query++;
  return query.apply(this, args);
};

/** Creates a pool with default options. */
export const connect = (url) => new pg.Pool({ connectionString: url });
