import { setTimeout as sleep } from 'node:timers/promises';
import { LockDatabase } from '../../support/servers/lock-database';
import type { Deployment } from './deployment';

/** Creates a database file. Its only fault simulates a process that is paused during a write, and so blocks the other processes. */
export async function sqliteDeployment(): Promise<Deployment> {
  const database = new LockDatabase();
  return {
    promises: { ttl: 2_000, frees: 'at its end' },
    commandTimeout: 1_000,
    faults: {
      'block the file': async (ms) => {
        database.pause();
        await sleep(ms);
        database.resume();
      },
    },
    link: async () => ({ backend: ['sqlite', { file: database.url, commandTimeout: 1_000 }], wires: [] }),
    ask: () => Promise.resolve(), // there is no server
    leftovers: async () => database.keys(),
    stop: () => database.stop(),
  };
}
