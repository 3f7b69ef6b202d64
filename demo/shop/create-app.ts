import { type DynamicModule, type INestApplication, type NestApplicationOptions, ValidationPipe } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ShopModule } from './shop.module';
import type { Settings } from './settings';

export async function createApp(
  settings: Settings & { readonly inventoryUrl: string },
  options?: NestApplicationOptions,
  more: readonly DynamicModule[] = [],
): Promise<INestApplication> {
  const { imports = [], ...app } = ShopModule.forRoot(settings);
  return configure(await NestFactory.create({ ...app, imports: [...imports, ...more] }, options));
}

/** Applies the global configuration to the app. Exported for the tests, which create their own app and need the same configuration. */
export function configure(app: INestApplication): INestApplication {
  app.useGlobalPipes(new ValidationPipe({ whitelist: true }));
  // Without shutdown hooks, SIGTERM terminates the process with its locks held, and other processes wait until the locks expire.
  return app.enableShutdownHooks();
}
