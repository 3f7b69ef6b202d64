// Locks the key of a traced critical section again, and prints the name of the error.
import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { LockService, memoryBackend } from '../../lib/without-nest';

tracingChannel('nestlock:hold').start.bindStore(new AsyncLocalStorage<object>());

const locks = new LockService({ backend: memoryBackend() });
const outer = locks.run('k', async () => {
  await Promise.resolve();
  await locks.run('k', () => 1);
});
outer.catch((error: Error) => console.log(error.name));
