import { setTimeout as sleep } from 'node:timers/promises';
import { LockDatabase } from '../../support/servers/lock-database';
import type { Place } from './deployment';

/** A file. Nothing can happen to it but that a process which was stopped while it wrote blocks it for the others. */
export async function sqlitePlace(): Promise<Place> {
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
