// Sends requests to locked routes with files, Observables and "once", and reports what becomes of them. The argument is the
// version of Nest.
import './nest-version';
import 'reflect-metadata';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { request, type Server, type ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import type { INestApplication, Type } from '@nestjs/common';
import { Controller, Get, Injectable, Module, Param, Redirect, StreamableFile } from '@nestjs/common';
import { ModuleRef, NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Observable, Subject } from 'rxjs';
import { DistributedLock, LockModule, LockService, memoryBackend } from '../../lib';
import { until } from '../support/servers/until';

type Adapter = typeof ExpressAdapter | typeof FastifyAdapter;

const FILE_SIZE = 500_000;

/** Nest 11.1.25 stays subscribed after a disconnect, so it receives a route's files itself. */
const NEST_UNSUBSCRIBES = process.argv[2] !== '11.1.25';

let folder: string;
let work: Subject<unknown>;
let deliveries: number;

@Injectable()
class Jobs {
  @DistributedLock('job')
  run(): Observable<unknown> {
    return work;
  }
}

@Controller()
class Routes {
  constructor(private readonly jobs: Jobs) {}

  @Get('export/:month')
  @DistributedLock('export')
  async export(@Param('month') month: string): Promise<StreamableFile> {
    const path = join(folder, 'export');
    await writeFile(path, month.repeat(FILE_SIZE));
    return new StreamableFile(createReadStream(path), { length: FILE_SIZE });
  }

  @Get('route')
  @DistributedLock('job')
  route(): Observable<unknown> {
    return work;
  }

  @Get('service')
  service(): Observable<unknown> {
    return this.jobs.run();
  }

  @Get('webhook')
  @DistributedLock('webhook', { once: '1h' })
  async webhook(): Promise<Response | undefined> {
    deliveries++;
    return new Response(null, { status: deliveries === 1 ? 503 : 200 });
  }
}

@Controller()
class GuardedRoutes {
  constructor(private readonly moduleRef: ModuleRef) {}

  @Get('guarded')
  guarded(): Observable<unknown> {
    return this.moduleRef.get(Jobs).run();
  }
}

@Controller()
class RefusedRoutes {
  @Get(':id')
  @DistributedLock('playlist:{playlist.id}')
  async add(@Param('id', { transform: (id: string) => ({ id }) }) playlist: object): Promise<object> {
    return playlist;
  }

  @Get()
  @Redirect()
  @DistributedLock('login', { once: '1h' })
  async login(): Promise<void> {}
}

async function start(Adapter: Adapter, controllers: Type[]): Promise<INestApplication> {
  const locks = LockModule.forRoot({ backend: memoryBackend(), waitTimeout: '1m' });
  @Module({ imports: [locks], controllers, providers: [Jobs] })
  class App {}

  const options = { logger: false, abortOnError: false, forceCloseConnections: true } as const;
  const app = await NestFactory.create(App, new Adapter(), options);
  await app.listen(0, '127.0.0.1');
  return app;
}

async function countRightFiles(url: string): Promise<number> {
  const isRight = async (month: string): Promise<boolean> => {
    const response = await fetch(`${url}/export/${month}`);
    return (await response.text()) === month.repeat(FILE_SIZE);
  };
  const outcomes = await Promise.all([...'123456'].map(isRight));
  return outcomes.filter(Boolean).length;
}

/** Returns whether the Observable runs under its lock after a disconnect. It then emits a file that exists, and one that does not. */
async function outlastsDisconnect(app: INestApplication, path: string): Promise<boolean> {
  const isHeld = async (): Promise<boolean> => (await app.get(LockService).inspect('job')).holders.length > 0;
  work = new Subject();

  const arrived = once(app.getHttpServer() as Server, 'request');
  const client = request(`${await app.getUrl()}/${path}`, { agent: false });
  client.on('error', () => undefined).end();
  const [, response] = (await arrived) as [unknown, ServerResponse];
  await until('the subscription', () => work.observed);

  client.destroy();
  await once(response, 'close');
  await setImmediate();
  const hasOutlasted = work.observed && (await isHeld());

  const files = NEST_UNSUBSCRIBES ? [createReadStream(__filename), createReadStream(`${__filename}.missing`)] : [];
  for (const file of files) work.next(new StreamableFile(file));
  work.complete();
  await until('the release', async () => !(await isHeld()));
  await until('closed files', () => files.every(({ closed }) => closed));
  return hasOutlasted;
}

async function observe(Adapter: Adapter): Promise<object> {
  const app = await start(Adapter, [Routes, GuardedRoutes]);
  const url = await app.getUrl();
  const rightFiles = await countRightFiles(url);

  const outlasting: string[] = [];
  for (const path of ['route', 'service', 'guarded']) {
    if (await outlastsDisconnect(app, path)) outlasting.push(path);
  }

  deliveries = 0;
  for (let attempt = 0; attempt < 3; attempt++) await fetch(`${url}/webhook`);
  await app.close();

  const refusal = await start(Adapter, [RefusedRoutes]).then(String, (error: Error) => error.message);
  return { rightFiles, outlasting, deliveries, refusal };
}

async function main(): Promise<void> {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-routes-'));
  try {
    const report = { express: await observe(ExpressAdapter), fastify: await observe(FastifyAdapter) };
    process.send!(report, () => process.disconnect!());
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

void main();
