import { postgresBackend, transactionOf } from '../../../dist/backends/sql/postgres/index.mjs';
import { nestlock } from '../nestlock.mjs';
import { increment } from './handwritten-sql.mjs';

export const create = async (pool, { ttl, strategy }) => ({
  ...(await nestlock({ backend: postgresBackend({ pool, strategy, table: `nestlock_${strategy}` }), ttl })),
  increment: (lock) => increment(transactionOf(lock)),
});
