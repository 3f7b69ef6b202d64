import { setTimeout as sleep } from 'node:timers/promises';
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { LockService } from '../../../lib/core/lock-service';
import { LockDatabase } from '../../support/servers/lock-database';
import { until } from '../../support/servers/until';
import type { Deployment } from './deployment';

/** Creates a database file. Its only fault simulates a process that is paused during a write, and so blocks the other processes. */
export async function sqliteDeployment(): Promise<Deployment> {
  const database = new LockDatabase();
  return {
    promises: { ttl: 2_000, frees: 'at its end' },
    commandTimeout: 1_000,
    faults: {
      'block the file': async (ms) => {
        // A member may be paused during a write. Only this process can resume the member, so the wait must not block for long.
        await until('a file that no member blocks', () => {
          database.pause(100);
          return true;
        });
        await sleep(ms);
        database.resume();
      },
    },
    link: async () => ({ backend: ['sqlite', { file: database.url, commandTimeout: 1_000 }], wires: [] }),
    ask: () => Promise.resolve(), // there is no server
    leftovers: async () => database.keys(),
    // An expired row stays in the file until its key is used again, or until a process starts.
    async deleteExpired() {
      const locks = new LockService({ backend: sqliteBackend({ file: database.url }) });
      await locks.open();
      await locks.close();
    },
    stop: () => database.stop(),
  };
}
