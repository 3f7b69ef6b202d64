import type { Server } from 'node:http';
import { createApp } from './create-app';
import { startInventory } from './inventory/inventory-server';
import { listen, startupMessage } from './listen';
import { LiveModule } from './live/live.module';
import { LiveService } from './live/live.service';
import { readSettings } from './settings';

async function main(): Promise<void> {
  const settings = readSettings(process.env);
  const inventoryUrl = settings.inventoryUrl ?? (await startInventory()).url;
  const app = await createApp({ ...settings, inventoryUrl }, { logger: ['warn', 'error', 'fatal'] }, [
    LiveModule.forRoot(settings),
  ]);
  await app.init();
  console.log(startupMessage(await listen(app.getHttpServer() as Server, settings)));
  await app.get(LiveService).start().catch(console.error); // the page shows it, and the shop works without them
}

main().catch((error: Error) => {
  console.error(error.message);
  process.exit(1);
});
