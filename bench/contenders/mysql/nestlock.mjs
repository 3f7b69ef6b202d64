import { mysqlBackend, transactionOf } from '../../../dist/backends/sql/mysql/index.mjs';
import { nestlock } from '../nestlock.mjs';
import { increment } from './handwritten-sql.mjs';

export const create = async (pool, { ttl, strategy }) => ({
  ...(await nestlock({ backend: mysqlBackend({ pool, strategy, table: `nestlock_${strategy}` }), ttl })),
  increment: (lock) => increment(transactionOf(lock)),
});
