import type {
  DynamicModule,
  INestApplication,
  LoggerService,
  ModuleMetadata,
  NestInterceptor,
  Type,
} from '@nestjs/common';
import { Module, applyDecorators } from '@nestjs/common';
import { type AbstractHttpAdapter, NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { NodeAdapter } from '@nestjs/platform-node';
import type { Claim, Grant, JobEvent, LockBackend, LockEvent, LockModuleExtras, LockModuleOptions } from 'nestlock';
import { LockModule, memoryBackend } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { variantsOf } from '../support/tier';
import type { Observable } from 'rxjs';
import { until as waitUntil } from '../support/servers/until';

/** Records everything that is logged through Nest's Logger in the test file. */
class Log implements LoggerService {
  warnings: string[] = [];
  errors: string[] = [];
  messages: string[] = [];
  log(message: unknown): void {
    this.messages.push(String(message));
  }
  debug(message: unknown): void {
    this.messages.push(`debug: ${String(message)}`);
  }
  warn(message: unknown): void {
    this.warnings.push(String(message));
  }
  error(message: unknown): void {
    this.errors.push(String(message));
  }
}

export const log = new Log();

const apps: INestApplication[] = [];

beforeEach(() => {
  log.warnings = [];
  log.errors = [];
  log.messages = [];
});

afterEach(async () => {
  for (const app of apps.splice(0)) await app.close();
});

/** Closes the application after the test, if the test has not done it. */
export function closeLater<T extends { close(): Promise<unknown> }>(app: T): T {
  apps.push(app as unknown as INestApplication);
  return app;
}

export const PLATFORMS = variantsOf(['node', 'fastify', 'express'] as const);
export type Platform = (typeof PLATFORMS)[number];

const ADAPTERS: Record<Platform, new () => AbstractHttpAdapter> = {
  node: NodeAdapter,
  fastify: FastifyAdapter,
  express: ExpressAdapter,
};

export interface BootOptions {
  platform?: Platform;
  /** Nest's option of the same name, for `serve`. Default: false. */
  forceCloseConnections?: boolean;
  /** Called before the application is initialised. */
  prepare?: (app: INestApplication) => unknown;
}

/** Creates a module class with this metadata. */
export function moduleOf(metadata: ModuleMetadata): Type {
  @Module(metadata)
  class AppModule {}
  return AppModule;
}

/** Boots an application that does not listen. */
export async function boot(module: ModuleMetadata | Type, { prepare }: BootOptions = {}): Promise<INestApplication> {
  const app = await create(module);
  await prepare?.(app);
  return app.init();
}

/** Boots an application on a free port. */
export async function serve(
  module: ModuleMetadata | Type,
  { prepare, ...options }: BootOptions = {},
): Promise<{ app: INestApplication; url: string }> {
  const app = await create(module, options);
  await prepare?.(app);
  await app.listen(0, '127.0.0.1');
  const { port } = app.getHttpServer().address() as AddressInfo;
  return { app, url: `http://127.0.0.1:${port}` };
}

async function create(
  module: ModuleMetadata | Type,
  { platform = 'express', forceCloseConnections = false }: BootOptions = {},
): Promise<INestApplication> {
  const adapter = new ADAPTERS[platform]();
  const type = typeof module === 'function' ? module : moduleOf(module);
  return closeLater(
    await NestFactory.create(type, adapter, { logger: log, abortOnError: false, forceCloseConnections }),
  );
}

/** Creates a `LockModule` with a `TestLockBackend`, and returns both. */
export function withBackend(options: Omit<LockModuleOptions, 'backend'> & LockModuleExtras = {}) {
  const backend = new TestLockBackend();
  return { backend, locks: LockModule.forRoot({ backend, ...options }) };
}

/** Creates a `LockModule`, with a new memory backend unless the options have a backend. */
export function lockModule(options: Partial<LockModuleOptions> & LockModuleExtras = {}): DynamicModule {
  return LockModule.forRoot({ backend: memoryBackend(), ...options });
}

/** A memory backend that records claims and counts the calls of `open()` and `close()`. */
export class SpyBackend implements LockBackend {
  readonly name = 'spy';
  opened = 0;
  closed = 0;
  readonly claims: Claim[] = [];
  readonly #inner = memoryBackend();

  constructor(private readonly onOpen: () => Promise<void | string> = async () => undefined) {}

  acquire(claim: Claim): Promise<Grant | null> {
    this.claims.push(claim);
    return this.#inner.acquire(claim);
  }

  renew(grants: readonly Grant[]) {
    return this.#inner.renew(grants);
  }

  open(): Promise<void | string> {
    this.opened++;
    return this.onOpen();
  }

  async close(): Promise<void> {
    this.closed++;
  }
}

/** Waits up to 10 s for a condition. By default, the timeout error describes the condition by its source code. */
export const until = (condition: () => unknown, what = condition.toString()): Promise<unknown> =>
  waitUntil(what, condition, 10_000);

/** Waits a few event loop iterations, so that pending promise chains can finish. */
export async function settle(): Promise<void> {
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve));
}

/** Returns an interceptor that applies RxJS operators to the handler's result. */
export const piping = (change: (result: Observable<unknown>) => Observable<unknown>): NestInterceptor => ({
  intercept: (_, next) => change(next.handle()),
});

export interface Gate {
  readonly passed: Promise<void>;
  open(): void;
}

/** Creates a gate: code that awaits `passed` is blocked until the test calls `open()`. */
export function gate(): Gate {
  let open!: () => void;
  const passed = new Promise<void>((resolve) => (open = resolve));
  return { passed, open };
}

/** Returns the error that the promise rejects with. Throws if the promise resolves. */
export async function errorOf(promise: Promise<unknown>): Promise<any> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error('Expected a rejection');
}

/** Returns the error that the function throws. Throws if the function returns. */
export function thrownBy(act: () => unknown): any {
  try {
    act();
  } catch (error) {
    return error;
  }
  throw new Error('Expected it to throw');
}

export const POSITIONS = variantsOf(['first in applyDecorators', 'last in applyDecorators', 'above', 'below'] as const);
type AnyDecorator = Parameters<typeof applyDecorators>[number];
export type Position = (typeof POSITIONS)[number];

/** Returns two method decorators in source order, with `lock` placed at `position` relative to the `others`. */
export function arrange(
  position: Position,
  lock: AnyDecorator,
  ...others: AnyDecorator[]
): [MethodDecorator, MethodDecorator] {
  const nothing: MethodDecorator = () => undefined;
  const other = applyDecorators(...others) as MethodDecorator;
  switch (position) {
    case 'above':
      return [lock as MethodDecorator, other];
    case 'below':
      return [other, lock as MethodDecorator];
    case 'first in applyDecorators':
      return [applyDecorators(lock, ...others), nothing];
    case 'last in applyDecorators':
      return [nothing, applyDecorators(...others, lock)];
  }
}

/** Resolves the next time a caller has to wait for the key. The key must include its prefix. */
export function contended(key: string): Promise<void> {
  return new Promise((resolve) => {
    const listener = (event: unknown): void => {
      if ((event as LockEvent).key !== key) return;
      unsubscribe('nestlock:contended', listener);
      resolve();
    };
    subscribe('nestlock:contended', listener);
  });
}

/** Returns an array that holds the messages on `nestlock:job` in the current test. Call it outside a test. */
export function recordJobEvents(): JobEvent[] {
  const events: JobEvent[] = [];
  const onEvent = (event: unknown): void => void events.push(event as JobEvent);
  beforeEach(() => {
    events.length = 0;
    subscribe('nestlock:job', onEvent);
  });
  afterEach(() => void unsubscribe('nestlock:job', onEvent));
  return events;
}

/** Sends a GET request over a dedicated connection. `cut()` destroys the connection. */
export function get(url: string): {
  started: Promise<unknown>;
  answer: Promise<{ status: number; text: string; headers: IncomingHttpHeaders }>;
  cut(): void;
} {
  const asked = request(url, { agent: false });
  const answer = once(asked, 'response').then(async (args) => {
    const response = args[0] as IncomingMessage;
    const text = Buffer.concat(await response.toArray()).toString();
    return { status: response.statusCode!, text, headers: response.headers };
  });
  const started = once(asked, 'response');
  for (const promise of [started, answer]) promise.catch(() => undefined);
  asked.end();
  return { started, answer, cut: () => asked.destroy() };
}
