import type { DynamicModule, INestApplication } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { getLockBackendToken, memoryBackend } from 'nestlock';
import { ShopModule } from '../../demo/shop/shop.module';
import { configure } from '../../demo/shop/create-app';
import { type Inventory, type InventoryOptions, startInventory } from '../../demo/inventory/inventory-server';
import { readSettings } from '../../demo/shop/settings';

export interface Shop {
  readonly apps: readonly INestApplication[];
  readonly inventory: Inventory;
  /** Sends a request to one of the apps. */
  send(
    method: string,
    path: string,
    options?: { app?: number; body?: unknown; headers?: Record<string, string> },
  ): Promise<Answer>;
  close(): Promise<void>;
}

export interface ShopOptions extends Pick<InventoryOptions, 'printTime'> {
  locking?: boolean;
  apps?: number;
  seats?: number;
  /** Additional environment variables. */
  env?: NodeJS.ProcessEnv;
}

interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly body: any;
}

/**
 * Starts the demo's shop with a real inventory. The apps share one backend, so they contend for locks as separate
 * processes would. The scheduler is omitted, so a job runs only when a test calls it.
 */
export async function openShop({
  locking = true,
  apps: count = 1,
  seats = 10,
  env,
  ...times
}: ShopOptions = {}): Promise<Shop> {
  const inventory = await startInventory({ events: { concert: { name: 'Concert', seats } }, ...times });
  const settings = { ...readSettings({ LOCKING: locking ? 'on' : 'off', ...env }), inventoryUrl: inventory.url };
  const backend = memoryBackend();
  const apps = await Promise.all(
    Array.from({ length: count }, async () => {
      const module = await Test.createTestingModule({ imports: [withoutScheduler(ShopModule.forRoot(settings))] })
        .overrideProvider(getLockBackendToken())
        .useValue(backend)
        .compile();
      const app = configure(module.createNestApplication());
      await app.listen(0, '127.0.0.1');
      return app;
    }),
  );
  const close = async () => {
    await Promise.all(apps.map((app) => app.close()));
    await inventory.close();
  };
  let closed: Promise<void> | undefined;
  return {
    apps,
    inventory,
    async send(method, path, { app = 0, body, headers = {} } = {}) {
      const response = await fetch((await apps[app]!.getUrl()) + path, {
        method,
        headers: { 'content-type': 'application/json', ...headers },
        ...(body !== undefined && { body: JSON.stringify(body) }),
      });
      return { status: response.status, headers: response.headers, body: await response.json() };
    },
    close: () => (closed ??= close()),
  };
}

function withoutScheduler(app: DynamicModule): DynamicModule {
  return { ...app, imports: app.imports!.filter((each) => (each as DynamicModule).module !== ScheduleModule) };
}
