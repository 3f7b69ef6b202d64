import type { Server } from 'node:http';
import type { ArgumentsHost, ExceptionFilter, NestInterceptor } from '@nestjs/common';
import { Catch, Controller, Get, HttpException, Res, Sse, UseFilters } from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { DistributedLock, type LockModuleOptions } from 'nestlock';
import { map, of, tap } from 'rxjs';
import { PLATFORMS, gate, get, log, serve, settle, until, withBackend } from './support';

const caught: unknown[] = [];

@Catch()
class CatchAll implements ExceptionFilter {
  catch(error: unknown, host: ArgumentsHost): void {
    caught.push(error);
    const response = host.switchToHttp().getResponse<{ send(body: string): unknown }>();
    response.send('caught');
  }
}

@Controller()
class Routes {
  @Get('locked')
  @DistributedLock('k', { waitTimeout: '1m' })
  async locked() {
    return { items: [1] };
  }

  @Get('several')
  @DistributedLock(['a', 'k'], { waitTimeout: '1m' })
  async several() {
    return { items: [1] };
  }

  @Sse('sse')
  @DistributedLock('k', { waitTimeout: '1m' })
  async sse() {
    return of({ data: 'items' });
  }

  @Get('caught')
  @UseFilters(CatchAll)
  @DistributedLock('k', { waitTimeout: '1m' })
  async caught() {
    return { items: [1] };
  }
}

describe.each(PLATFORMS)('on %s, a request whose client disconnects while it waits', (platform) => {
  /** Sends a request and disconnects while it waits for the lock. Returns the values and errors that an outer interceptor saw. */
  async function leave(route: string, options: Omit<LockModuleOptions, 'backend'> = {}) {
    const seen: unknown[] = [];
    const envelope: NestInterceptor = {
      intercept: (_, next) =>
        next.handle().pipe(
          tap({ next: (value) => seen.push(value), error: (error) => seen.push(error) }),
          map((value) => value?.items ?? value.data),
        ),
    };
    const { backend, locks } = withBackend(options);
    const { url } = await serve(
      {
        imports: [locks],
        controllers: [Routes],
        providers: [{ provide: APP_INTERCEPTOR, useValue: envelope }],
      },
      { platform },
    );
    await backend.holdElsewhere('k');
    const client = get(`${url}/${route}`);
    await until(() => backend.asked('k').some((claim) => claim.wait));
    client.cut();
    await until(() => backend.asked('k').at(-1)!.signal.aborted);
    await settle();
    expect([log.errors, log.warnings]).toEqual([[], []]);
    return seen;
  }

  const gone = expect.objectContaining({
    status: 499,
    message: expect.stringContaining('client disconnected while'),
  }) as unknown;

  it('fails for an outer interceptor, without an error log', async () => {
    expect(await leave('locked')).toEqual([gone]);
  });

  it('also fails if it waits for one of several keys', async () => {
    expect(await leave('several')).toEqual([gone]);
  });

  it('fails without an error log with exceptionFilter: false', async () => {
    expect(await leave('locked', { exceptionFilter: false })).toEqual([gone]);
  });

  it('emits nothing but an HttpException to an outer interceptor, without an error log: @Sse', async () => {
    expect((await leave('sse')).filter((value) => !(value instanceof HttpException))).toEqual([]);
  });

  it('fails with an HttpException for filters that catch everything', async () => {
    caught.length = 0;
    expect(await leave('caught')).toEqual([gone]);
    expect(caught).toEqual([gone]);
  });
});

it('a client that disconnects does not end the waiting of event handlers that its request has called', async () => {
  const sent: string[] = [];
  let response: { destroyed: boolean } | undefined;
  let end!: () => void;

  @Controller()
  class Orders {
    constructor(private readonly events: EventEmitter2) {}

    @Get('ship')
    @DistributedLock('order')
    async ship(@Res({ passthrough: true }) answer: { destroyed: boolean }) {
      this.events.emit('shipped');
      response = answer;
      await new Promise<void>((resolve) => (end = resolve));
    }

    @OnEvent('shipped')
    @DistributedLock('mail')
    async mail() {
      await this.send();
    }

    @DistributedLock('order')
    async send() {
      sent.push('mail');
    }
  }
  const { url } = await serve({ imports: [withBackend().locks, EventEmitterModule.forRoot()], controllers: [Orders] });
  const client = get(`${url}/ship`);
  await until(() => response);
  client.cut();
  await until(() => response!.destroyed);
  await settle();
  end();
  await until(() => sent.length > 0);
  expect(log.errors).toEqual([]);
});

it('a request leaves the queue if its client disconnected before the store reported the lock as held', async () => {
  const { backend, locks } = withBackend();
  const { app, url } = await serve({ imports: [locks], controllers: [Routes] });
  await backend.holdElsewhere('k');

  const disconnected = gate();
  const server = app.getHttpServer() as Server;
  server.on('request', (_, response) => response.on('close', disconnected.open));
  const acquire = backend.acquire.bind(backend);
  const slowAcquire = jest.spyOn(backend, 'acquire').mockImplementation(async (claim) => {
    await disconnected.passed;
    return acquire(claim);
  });

  const client = get(`${url}/locked`);
  await until(() => slowAcquire.mock.calls.length > 0);
  client.cut();
  await disconnected.passed;
  await settle();

  const [claim] = slowAcquire.mock.calls[0]!;
  expect(claim.signal.aborted).toBe(true);
});
