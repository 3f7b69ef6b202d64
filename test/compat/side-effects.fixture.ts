// Sends the same requests to several applications, and reports what each application and its clients can observe. The arguments are the
// version of Nest, and a `Mode`.
import './nest-version';
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { type ClientRequest, type IncomingMessage, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import type { ArgumentsHost, CanActivate, NestInterceptor, PipeTransform, Type } from '@nestjs/common';
import { Controller, Get, Header, Module, NotFoundException, Query, Redirect, Req, Res, Sse } from '@nestjs/common';
import { StreamableFile, UseFilters, UseGuards, UseInterceptors } from '@nestjs/common';
import { BaseExceptionFilter, NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { concatMap, defer, EMPTY, NEVER, type Observable, of, tap, throwError, timer } from 'rxjs';
import { DistributedLock, LockModule, LockService, memoryBackend } from '../../lib';

/** Whether the applications lack `LockModule`, only import it, or also lock their traced handlers. */
export type Mode = 'without' | 'with' | 'locked';

/** The observations by name, such as `express, no globals, /plain/value, enterWith in pipe: handler`. */
export type Report = Record<string, unknown>;

const mode = process.argv[3] as Mode;
const report: Report = {};
const tenants = new AsyncLocalStorage<string>();
let current = { name: '', source: '' };
let isHeld: (key: string) => Promise<boolean>;
let abandonedRequest: ClientRequest;
let onAbandoned: () => void;

/** Records the async context of a phase, and continues with `next`. If this phase is the request's source, sets the context first. */
function visit<T>(phase: string, next: () => T): T {
  report[`${current.name}: ${phase}`] = tenants.getStore() ?? null;
  if (current.source === `enterWith in ${phase}`) tenants.enterWith('tenant');
  return current.source === `run in ${phase}` ? tenants.run('tenant', next) : next();
}

const SOURCES = [
  ...['middleware', 'global interceptor', 'interceptor'].map((phase) => `run in ${phase}`),
  ...['middleware', 'global guard', 'guard', 'global interceptor', 'interceptor', 'pipe', 'handler'].map(
    (phase) => `enterWith in ${phase}`,
  ),
];

const guard = (phase: string): CanActivate => ({ canActivate: () => visit(phase, () => true) });
const asyncGuard: CanActivate = { canActivate: () => visit('global guard', () => setImmediate(true)) };
const pipe: PipeTransform = { transform: (value: unknown) => visit('pipe', () => value) };
const interceptor = (phase: string): NestInterceptor => ({
  intercept: (_, next) => visit(phase, () => next.handle().pipe(tap(() => visit(`after ${phase}`, () => undefined)))),
});
const Locked = (mode === 'locked' ? DistributedLock('k') : () => undefined) as MethodDecorator;

class Filter extends BaseExceptionFilter {
  override catch(error: unknown, host: ArgumentsHost): void {
    visit('filter', () => super.catch(error, host));
  }
}

function traced(path: string, ...decorators: ClassDecorator[]): Type {
  @Controller(path)
  @UseFilters(Filter)
  class Traced {
    @Get('value')
    @Locked
    async value(@Query('id', pipe) id: string) {
      await visit('handler', () => setImmediate());
      return visit('after await', () => ({ id }));
    }

    @Get('observable')
    @Locked
    async observable() {
      return visit('handler', () => timer(0).pipe(concatMap(() => visit('operator', () => of(1, 2)))));
    }

    @Get('error')
    @Locked
    async error(@Query('id', pipe) id: string) {
      throw visit('handler', () => new NotFoundException(id));
    }
  }
  for (const decorate of decorators) decorate(Traced);
  return Traced;
}

@Controller()
class Responses {
  @Get('nothing') nothing() {}
  @Get('empty') empty() {
    return EMPTY;
  }
  @Get('failing') failing() {
    return throwError(() => new NotFoundException());
  }
  @Get('thenable') thenable() {
    return { then: (resolve: (value: string) => void) => resolve('lazy') };
  }
  @Get('file') @Header('x-own', '1') file() {
    return new StreamableFile(Buffer.from('file'));
  }
  @Get('redirect') @Redirect('/nothing') redirect() {}
  @Get('manual') manual(@Res() response: { status(code: number): { send(body: string): void } }) {
    response.status(202).send('manual');
  }
  @Sse('events') events() {
    return of({ data: 'a' }, { data: 'b' });
  }
  @Sse('events-that-throw') async eventsThatThrow() {
    throw new NotFoundException();
  }
  @Sse('events-that-throw-late') async eventsThatThrowLate() {
    await outlastHeaderTimer();
    throw new NotFoundException();
  }
  @Sse('events-with-header') async eventsWithHeader(
    @Res({ passthrough: true }) response: { header(name: string, value: string): void },
  ) {
    await outlastHeaderTimer();
    response.header('x-own', '1');
    return of({ data: 'a' });
  }
}

/** Waits longer than the timer with which Nest sends the headers of an `@Sse` route that has an interceptor. */
async function outlastHeaderTimer(): Promise<void> {
  await setImmediate(); // lets Nest start its timer first, so that a stall cannot reverse the two timers
  await sleep(20);
}

@Controller('keys')
class Keys {
  @Get('promise') promise() {
    return setImmediate().then(() => this.key());
  }
  @Get('observable') observable() {
    return timer(0).pipe(concatMap(() => defer(() => this.key())));
  }
  @DistributedLock('{req.method}') async key() {
    return 'found';
  }
  /** Returns a locked stream only after its client has disconnected. */
  @Sse('abandoned') async abandoned(@Req() { socket }: IncomingMessage) {
    const closed = new Promise((resolve) => socket.once('close', resolve)); // `once()` would reject on a reset
    abandonedRequest.destroy();
    await closed;
    await setImmediate();
    void setImmediate().then(onAbandoned);
    return this.endless();
  }
  @DistributedLock('endless', { returns: 'observable' }) endless(): Observable<never> {
    return NEVER;
  }
  @Get('commit') @DistributedLock('commit') async commit() {}
}

/** Records whether the lock of `Keys.commit` is still held when a global interceptor would commit. */
const committing: NestInterceptor = {
  intercept: (context, next) =>
    context.getHandler().name === 'commit'
      ? next.handle().pipe(concatMap(() => setImmediate().then(() => isHeld('commit'))))
      : next.handle(),
};

const GLOBALS = {
  'no globals': { guards: [], interceptors: [] },
  'a global guard': { guards: [guard('global guard')], interceptors: [] },
  'an async global guard': { guards: [asyncGuard], interceptors: [] },
  'a global interceptor': { guards: [], interceptors: [interceptor('global interceptor'), committing] },
};

/** Uses a new connection for each request, since `enterWith` leaks into the connection with `--no-async-context-frame`. */
async function get(server: Server, path: string): Promise<unknown> {
  const { port } = server.address() as AddressInfo;
  const sent = request({ host: '127.0.0.1', port, path, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const { date: _, ...headers } = response.headers;
  return { status: response.statusCode, headers, body: await text(response) };
}

/** Requests a stream whose route disconnects the client. Resolves when Nest has received the route's Observable. */
function abandonStream(server: Server): Promise<void> {
  const { port } = server.address() as AddressInfo;
  const { promise, resolve } = Promise.withResolvers<void>();
  onAbandoned = resolve;

  abandonedRequest = request({ host: '127.0.0.1', port, path: '/keys/abandoned', agent: false }).end();
  abandonedRequest.on('error', () => undefined);
  return promise;
}

async function observe(platform: 'express' | 'fastify', globals: keyof typeof GLOBALS): Promise<void> {
  const enhancers = [UseGuards(guard('guard')), UseInterceptors(interceptor('interceptor'))];
  const hasLocks = mode !== 'without';
  @Module({
    imports: hasLocks ? [LockModule.forRoot({ backend: memoryBackend() })] : [],
    controllers: [traced('plain'), traced('enhanced', ...enhancers), Responses, ...(mode === 'locked' ? [Keys] : [])],
  })
  class App {}
  const adapter = platform === 'express' ? new ExpressAdapter() : new FastifyAdapter();
  const app = await NestFactory.create(App, adapter, { logger: false, forceCloseConnections: true });
  app.use((_request: unknown, _response: unknown, next: () => void) => visit('middleware', next));
  app.useGlobalGuards(...GLOBALS[globals].guards).useGlobalInterceptors(...GLOBALS[globals].interceptors);
  await app.listen(0, '127.0.0.1');
  isHeld = async (key) => (await app.get(LockService).inspect(key)).holders.length > 0;
  const server = app.getHttpServer();
  const listeners = server.eventNames().map((event) => [event, server.listeners(event).map(({ name }) => name)]);
  report[`${platform}, ${globals}: listeners`] = listeners;
  const ask = async (path: string, source = ''): Promise<void> => {
    current = { name: `${platform}, ${globals}, /${path}${source && `, ${source}`}`, source };
    report[`${current.name}: response`] = await get(server, `/${path}?id=7`);
  };
  for (const controller of ['plain', 'enhanced'])
    for (const route of ['value', 'observable', 'error'])
      for (const source of SOURCES) await ask(`${controller}/${route}`, source);
  const routes = 'nothing empty failing thenable file redirect manual events events-that-throw missing'.split(' ');
  for (const route of [...routes, 'events-that-throw-late', 'events-with-header']) await ask(route);
  if (mode === 'locked') for (const route of ['promise', 'observable', 'commit']) await ask(`keys/${route}`);
  if (mode === 'locked') {
    await abandonStream(server);
    report[`${platform}, ${globals}: an abandoned stream holds its lock`] = await isHeld('endless');
  }
  await app.close();
}

async function main(): Promise<void> {
  for (const platform of ['express', 'fastify'] as const)
    for (const globals of Object.keys(GLOBALS)) await observe(platform, globals as keyof typeof GLOBALS);
  process.send!(report);
}

void main();
