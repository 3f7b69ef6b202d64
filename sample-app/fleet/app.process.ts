// A process of a fleet: runs the sample app on a free port, and reports the port to its parent.
import { subscribe } from 'node:diagnostics_channel';
import type { LockEvent } from 'nestlock';
import { createApp } from '../create-app';
import { readSettings } from '../settings';

async function main(): Promise<void> {
  // Only the parent connects to this process, so it always listens on loopback, whatever HOST it has inherited.
  const { inventoryUrl, ...settings } = readSettings({ ...process.env, HOST: '127.0.0.1' });
  if (!inventoryUrl) throw new Error('INVENTORY_URL is not set');
  const app = await createApp({ ...settings, inventoryUrl }, { logger: ['warn', 'error', 'fatal'] });
  await app.listen(settings.port, settings.host);
  // The parent has ended, perhaps by a crash.
  process.once('disconnect', () => process.kill(process.pid, 'SIGTERM'));
  process.once('message', dieWithLock);
  process.send?.({ url: await app.getUrl() });
}

/** Simulates a crash at the worst moment: when this process has just acquired the lock of an event. */
function dieWithLock(): void {
  subscribe('nestlock:acquire', (message) => {
    if ((message as LockEvent).key.includes('event:')) process.kill(process.pid, 'SIGKILL');
  });
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
