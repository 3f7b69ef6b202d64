import type { LockService } from 'nestlock';
import type { Options } from '../../backends/sql/databases';
import { closeLater, type Fixture } from '../../backends/sql/support';
import { load } from '../../compat/load';
import { closeAll, join } from '../../compat/service';
import { previous } from '../../compat/versions';

/** Starts an instance of the previous release, which is closed after the test. */
export async function startOld({ database, server }: Fixture, options: Options): Promise<LockService> {
  const { postgresBackend } = await load(previous, 'nestlock/postgres');
  const { mysqlBackend } = await load(previous, 'nestlock/mysql');
  const backendOf = database.name === 'PostgreSQL' ? postgresBackend : mysqlBackend;

  closeLater(closeAll);
  const { locks } = await join(previous, backendOf({ url: server.url, commandTimeout: '1m', ...(options as object) }));
  return locks;
}
