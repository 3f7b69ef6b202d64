import { Controller, Get, type NestInterceptor } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { type Claim, DistributedLock, LockModule, LockService } from 'nestlock';
import type { EventEmitter } from 'node:events';
import * as http2 from 'node:http2';
import { Subject, takeUntil } from 'rxjs';
import { closeLater, gate, get, log, moduleOf, settle, SpyBackend, until } from './support';

let runs = 0;

@Controller()
class Routes {
  @Get()
  @DistributedLock('k')
  async locked() {
    runs++;
  }
}

/** Replies to a claim only after the test has opened the gate. */
class SlowBackend extends SpyBackend {
  readonly reply = gate();

  override async acquire(claim: Claim) {
    const grant = await super.acquire(claim);
    await this.reply.passed;
    return grant;
  }
}

async function start(adapter: ExpressAdapter | FastifyAdapter = new ExpressAdapter()) {
  runs = 0;
  const backend = new SlowBackend();
  const module = moduleOf({ imports: [LockModule.forRoot({ backend })], controllers: [Routes] });
  const app = closeLater(await NestFactory.create(module, adapter, { logger: log }));
  const timeout = new Subject<void>();
  const response = { isClosed: false };
  const interceptor: NestInterceptor = {
    intercept(context, next) {
      const reply = context.switchToHttp().getResponse<EventEmitter & { raw?: EventEmitter }>();
      (reply.raw ?? reply).once('close', () => (response.isClosed = true));
      return next.handle().pipe(takeUntil(timeout));
    },
  };
  await app.useGlobalInterceptors(interceptor).listen(0, '127.0.0.1');
  const url = (await app.getUrl()).replace('https', 'http');
  const expectNoRun = async (): Promise<void> => {
    await until(() => response.isClosed);
    backend.reply.open();
    await settle();
    expect(runs).toBe(0);
    expect(await app.get(LockService).tryRun('k', () => 'free')).toEqual({ ran: true, result: 'free' });
  };
  return { backend, url, timeout, expectNoRun };
}

it('a handler whose lock is free creates no AbortController', async () => {
  const { backend, url } = await start();
  backend.reply.open();
  const created = jest.spyOn(globalThis, 'AbortController');
  try {
    expect((await get(url).answer).status).toBe(200);
    expect([runs, created.mock.calls.length]).toEqual([1, 0]);
  } finally {
    created.mockRestore();
  }
});

describe('a handler does not run, and releases its lock, if before the reply of the store', () => {
  it.each([
    ['Express', () => new ExpressAdapter()],
    ['Fastify', () => new FastifyAdapter()],
  ])('the client disconnects from %s', async (_, adapter) => {
    const { backend, url, expectNoRun } = await start(adapter());
    const client = get(url);
    await until(() => backend.claims.length === 1);
    client.cut();
    await expectNoRun();
  });

  it('the client cancels its HTTP/2 stream', async () => {
    const { backend, url, expectNoRun } = await start(new FastifyAdapter({ http2: true } as object));
    const session = http2.connect(url).on('error', () => undefined);
    try {
      const request = session.request({ ':path': '/' }).on('error', () => undefined);
      await until(() => backend.claims.length === 1);
      request.close(http2.constants.NGHTTP2_CANCEL);
      await expectNoRun();
    } finally {
      session.destroy();
    }
  });

  it('an interceptor unsubscribes', async () => {
    const { backend, url, timeout, expectNoRun } = await start();
    get(url);
    await until(() => backend.claims.length === 1);
    timeout.next();
    await expectNoRun();
  });
});
