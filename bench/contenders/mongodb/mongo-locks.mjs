import { LockManager } from 'mongo-locks';
import { polling } from './polling.mjs';

export async function create(client, { retryDelay }) {
  const manager = new LockManager(client.db().collection('mongo-locks'));
  await manager.ready; // keeps the creation of its indexes out of the measurement
  return polling(async (key) => {
    const lock = await manager.lock(key);
    return lock && (() => lock.free());
  }, retryDelay);
}
