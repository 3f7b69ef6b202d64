// The entry point of a shop instance. Listens on a free port, and sends the URL to the parent process.
import { subscribe } from 'node:diagnostics_channel';
import type { LockEvent } from 'nestlock';
import { createApp } from '../shop/create-app';
import { readSettings } from '../shop/settings';

async function main(): Promise<void> {
  // Only the parent connects to this process, so listen on loopback regardless of the inherited HOST.
  const { inventoryUrl, ...settings } = readSettings({ ...process.env, HOST: '127.0.0.1' });
  if (!inventoryUrl) throw new Error('INVENTORY_URL is not set');
  const app = await createApp({ ...settings, inventoryUrl }, { logger: ['warn', 'error', 'fatal'] });
  await app.listen(settings.port, settings.host);
  // Exit when the parent exits or crashes.
  process.once('disconnect', () => process.kill(process.pid, 'SIGTERM'));
  process.once('message', dieWithLock);
  process.send?.({ url: await app.getUrl() });
}

/** Simulates a crash immediately after this process next acquires the lock of an event. */
function dieWithLock(): void {
  subscribe('nestlock:acquire', (message) => {
    if ((message as LockEvent).key.includes('event:')) process.kill(process.pid, 'SIGKILL');
  });
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
