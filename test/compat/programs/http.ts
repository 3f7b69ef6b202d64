// Compatibility checks for the HTTP responses of an application that uses `@DistributedLock` on routes and providers.
import { Controller, Get, Injectable, Module, Param } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, InjectLockService, LockModule, LockService } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import type { Questions } from '../program';

const backend = new TestLockBackend({ prefix: 'shop:' });

@Injectable()
class Orders {
  constructor(
    private readonly locks: LockService,
    @InjectLockService('ledger') private readonly ledger: LockService,
  ) {}

  @DistributedLock('order:{id}', { waitTimeout: 50 })
  async ship(id: string): Promise<string> {
    return this.ledger.run('ledger', () => `shipped ${id} under ${this.locks.current()?.keys.join()}`);
  }
}

@Controller()
class Routes {
  constructor(private readonly orders: Orders) {}

  @Get('ship/:id')
  ship(@Param('id') id: string): Promise<string> {
    return this.orders.ship(id);
  }

  @Get('report')
  @DistributedLock('report', { waitTimeout: 50 })
  async report(): Promise<string> {
    return 'report';
  }

  @Get('skip')
  @DistributedLock('report', { onBusy: 'skip', waitTimeout: 50 })
  async skip(): Promise<string | undefined> {
    return 'report';
  }

  @Get('instead')
  @DistributedLock('report', { onBusy: ({ keys }) => `${keys.join()} is busy`, waitTimeout: 50 })
  async instead(): Promise<string> {
    return 'report';
  }

  @Get('no-key')
  @DistributedLock(() => '')
  async noKey(): Promise<string> {
    return 'never';
  }
}

@Module({
  imports: [
    LockModule.forRootAsync({ useFactory: async () => ({ backend, prefix: 'shop:' }) }),
    LockModule.forRoot({ instance: 'ledger', backend: new TestLockBackend(), exceptionFilter: { busyStatus: 409 } }),
  ],
  providers: [Orders],
  controllers: [Routes],
})
class AppModule {}

/** Starts the application and returns its responses to all HTTP requests. This is a single check, because the routes share a store. */
async function talk(): Promise<unknown> {
  const app = await NestFactory.create(AppModule, { logger: false, forceCloseConnections: true });
  await app.listen(0, '127.0.0.1');
  const get = async (path: string): Promise<unknown> => {
    const response = await fetch(`${await app.getUrl()}/${path}`);
    return [response.status, response.headers.get('retry-after'), await response.text()];
  };
  const answers: Record<string, unknown> = { free: [await get('ship/7'), await get('report')] };
  const release = [await backend.holdElsewhere('order:7'), await backend.holdElsewhere('report')];
  answers['busy'] = [await get('ship/7'), await get('report')];
  answers['busy, onBusy'] = [await get('skip'), await get('instead')];
  await Promise.all(release.map((end) => end()));
  answers['without a key'] = await get('no-key');
  backend.goDown();
  answers['down'] = await get('ship/7');
  backend.comeUp();
  await app.close();
  answers['left'] = [backend.asked('order:7').length, backend.acquired('order:7').length];
  return answers;
}

const answers = talk() as Promise<Record<string, unknown>>;
const ask = (name: string) => async () => (await answers)[name];

export const questions: Questions = Object.fromEntries(
  ['free', 'busy', 'busy, onBusy', 'without a key', 'down', 'left'].map((name) => [name, ask(name)]),
);
