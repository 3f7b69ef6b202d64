import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from '../../dist/index.mjs';

/** Creates a `LockService` in a Nest application context. */
export async function nestlock(options) {
  const module = LockModule.forRoot({ ...options, waitTimeout: Infinity });
  const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'warn'] });
  const locks = app.get(LockService);
  return { run: locks.run.bind(locks), once: locks.once.bind(locks), acquire: locks.acquire.bind(locks) };
}
