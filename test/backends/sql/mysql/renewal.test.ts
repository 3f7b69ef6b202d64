// MySQL reports only how many leases a renewal has extended, so further statements must identify the other leases.
import { PooledDatabase } from '../../../../lib/backends/sql/database/pooled-database';
import type { Grant } from '../../../../lib/core/backend';
import { LockService } from '../../../../lib/core/lock-service';
import { DATABASES } from '../databases';
import { closeLater, transactionOn, useDatabase } from '../support';

const on = useDatabase(DATABASES[1]!);
const KEYS = Array.from({ length: 64 }, (_, i) => `k${i}`);

afterEach(() => jest.restoreAllMocks());

it('a renewal tells renewed, lost and blocked leases apart, without a statement for each lost lease', async () => {
  const backend = on().database.backend({ url: on().server.url, commandTimeout: '10m' });
  const acquire = jest.spyOn(backend, 'acquire');
  const locks = new LockService({ backend, prefix: '', ttl: '1h', warn: () => undefined });
  closeLater(() => locks.close());
  for (const key of KEYS) await locks.acquire(key, { onShutdown: 'release' });
  const grants = await Promise.all(acquire.mock.results.map(({ value }) => value as Promise<Grant>));

  const lost = KEYS.filter((_, i) => i % 2 === 1);
  for (const key of lost) await locks.free(key);

  const query = jest.spyOn(PooledDatabase.prototype, 'query');
  const connection = await on().pool(1).connect();
  const deadlines = await transactionOn(connection, 'BEGIN', async () => {
    await connection.query("SELECT 1 FROM nestlock WHERE `key` = 'lease:k10' FOR UPDATE");
    return backend.renew(grants);
  });

  expect(KEYS.filter((_, i) => deadlines[i] === null)).toEqual(lost);
  expect(KEYS.filter((_, i) => deadlines[i] === undefined)).toEqual(['k10']);
  expect(query.mock.calls.length).toBeLessThan(20);
});
