// On these stores, a renewal sees the waiters of other processes, so that a long hold can be logged.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { postgresBackend } from 'nestlock/postgres';
import { sqliteBackend } from 'nestlock/sqlite';
import type { LockBackend } from '../../../lib/core/backend';
import { OwnClaim } from '../../../lib/core/claim';
import { resolveCall, resolveSettings } from '../../../lib/core/input/options';
import { LockService } from '../../../lib/core/lock-service';
import { useServer } from '../../advice/support';
import { startPostgres } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';

const postgres = useServer(startPostgres);
const folder = mkdtempSync(join(tmpdir(), 'nestlock-long-holds-'));
afterAll(() => rmSync(folder, { recursive: true }));

test.each<[string, () => LockBackend]>([
  ['PostgreSQL', () => postgresBackend({ url: postgres().url, commandTimeout: '1m' })],
  ['SQLite', () => sqliteBackend({ file: join(folder, 'locks.db') })],
])('a renewal in %s reports whether another process waits', async (_, createBackend) => {
  const backend = createBackend();
  const other = new LockService({ backend: createBackend(), prefix: '', waitTimeout: Infinity });
  await backend.open!();
  const options = resolveCall('acquire', { ttl: '10m' }, resolveSettings({}));
  const grant = (await backend.acquire(new OwnClaim('k', options)))!;
  const hasWaiters = async (): Promise<boolean | undefined> => {
    await backend.renew([grant]);
    return grant.hasWaiters;
  };

  expect(await hasWaiters()).toBe(false);
  const waiting = other.run('k', () => 'ran');
  await until('the waiter', hasWaiters);

  await grant.release({ ok: true });
  expect(await waiting).toBe('ran');
  await Promise.all([other.close(), backend.close!()]);
});
