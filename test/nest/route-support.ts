import { applyDecorators, Controller, Get, Res, type Type } from '@nestjs/common';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { FakeClock, TestLockBackend } from 'nestlock/testing';
import { once } from 'node:events';
import { type IncomingMessage, request, type Server, type ServerResponse } from 'node:http';
import { type BootOptions, closeLater, gate, type Platform, serve, settle, until } from './support';

/** The default ttl of the applications in these tests, in ms. */
export const TTL = 30_000;

/** Creates a `LockModule` whose time passes only when the test advances `clock`. */
export function withFakeClock() {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const module = LockModule.forRoot({ backend, ttl: TTL });
  return { clock, backend, module };
}

/** Closes the application after the test, and advances the clock meanwhile, so that a held lock cannot block that. */
export function closeWithClock(clock: FakeClock, close: () => Promise<unknown> | undefined): void {
  closeLater({
    async close() {
      let isClosed = false;
      const closing = Promise.resolve(close()).finally(() => (isClosed = true));
      while (!isClosed) await clock.advance(TTL);
      await closing;
    },
  });
}

export type Decorator = Parameters<typeof applyDecorators>[number];

/** The parameter of a route with `@Res()`. Only Fastify's reply has `raw`. */
export type Reply = ServerResponse & { raw?: ServerResponse; send(body: unknown): unknown };

export const rawOf = (reply: Reply): ServerResponse => reply.raw ?? reply;

export interface RouteOptions {
  /** The body of the method. */
  readonly handle: (reply: Reply) => unknown;
  /** The decorator of the method's parameter. Default: none. */
  readonly parameter?: ParameterDecorator;
  /** The decorators of the method, from the top down. Default: a lock on the key `k`. */
  readonly decorators?: readonly Decorator[];
}

/** Describes a route that receives Node's response through `@Res()`. */
export function writing(write: (response: ServerResponse) => unknown): RouteOptions {
  return {
    parameter: Res(),
    async handle(reply) {
      await write(rawOf(reply));
    },
  };
}

/** Creates a controller with the route `GET /<path>`. */
export function controllerOf(
  { handle, parameter, decorators = [DistributedLock('k')] }: RouteOptions,
  path = '',
): Type {
  const Parameter = parameter ?? (() => undefined);

  @Controller(path)
  class Routes {
    @Get()
    @applyDecorators(...decorators.toReversed())
    async route(@Parameter reply: Reply): Promise<unknown> {
      return handle(reply);
    }
  }
  return Routes;
}

/** Serves the controllers with a fake clock. */
export async function serveControllers(
  platform: Platform,
  controllers: Type[],
  providers: Type[] = [],
  prepare: NonNullable<BootOptions['prepare']> = () => undefined,
) {
  const { clock, backend, module } = withFakeClock();
  const served: { close?: () => Promise<void> } = {};
  closeWithClock(clock, () => served.close?.());

  const parts = { imports: [module], controllers, providers };
  const { app, url } = await serve(parts, { platform, prepare });
  const server = app.getHttpServer() as Server;
  served.close = () => {
    server.closeAllConnections();
    return app.close();
  };

  /** The server's side of each request, in order. */
  const responses: ServerResponse[] = [];
  server.prependListener('request', (_, response) => responses.push(response));

  const locks = app.get(LockService);
  const isHeld = async (key = 'k'): Promise<boolean> => {
    await settle();
    const lock = await locks.tryAcquire(key);
    await lock?.release();
    return lock === null;
  };
  const untilFree = (key = 'k') => until(async () => !(await isHeld(key)), `the release of "${key}"`);

  return { app, url, clock, backend, locks, responses, isHeld, untilFree };
}

/** Serves one route with a fake clock. */
export const serveRoute = (platform: Platform, route: RouteOptions) =>
  serveControllers(platform, [controllerOf(route)]);

/** Sends a request, and resolves with the response without reading its body. */
export async function open(url: string, method = 'GET'): Promise<IncomingMessage> {
  const sent = request(url, { method, agent: false });
  sent.on('error', () => undefined);
  sent.end();

  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  response.on('error', () => undefined);
  return response;
}

/** Produces the body "one two". The step between the two chunks lasts until the test calls `finishStep()`. */
export class Source {
  readonly #step = gate();
  isInStep = false;
  hasStopped = false;

  async *chunks(): AsyncGenerator<Buffer, void> {
    try {
      await settle(); // the method returns before the first chunk
      yield Buffer.from('one ');

      this.isInStep = true;
      await this.#step.passed;
      yield Buffer.from('two');
    } finally {
      this.hasStopped = true;
    }
  }

  finishStep(): void {
    this.#step.open();
  }
}

/** Repeats the chunk without end. */
export async function* endless(chunk: Buffer): AsyncGenerator<Buffer, void> {
  for (;;) {
    await settle();
    yield chunk;
  }
}
