import type { Server } from 'node:http';
import { createApp } from '../shop/create-app';
import { startInventory } from '../inventory/inventory-server';
import { listen, startupMessage } from './listen';
import { LiveModule } from './live.module';
import { LiveService } from './live.service';
import { readSettings } from '../shop/settings';

async function main(): Promise<void> {
  const settings = readSettings(process.env);
  const inventoryUrl = settings.inventoryUrl ?? (await startInventory()).url;
  const app = await createApp({ ...settings, inventoryUrl }, { logger: ['warn', 'error', 'fatal'] }, [
    LiveModule.forRoot(settings),
  ]);
  await app.init();
  console.log(startupMessage(await listen(app.getHttpServer() as Server, settings)));
  // If the page's shop instances fail to start, keep running: the page shows the error, and this app's own shop routes still work.
  await app.get(LiveService).start().catch(console.error);
}

main().catch((error: Error) => {
  console.error(error.message);
  process.exit(1);
});
