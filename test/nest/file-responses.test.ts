// Tests that a locked route keeps its lock until its file has been read, because the next holder may overwrite the file.
import fastifyStatic from '@fastify/static';
import { Res, StreamableFile } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter, type NestFastifyApplication } from '@nestjs/platform-fastify';
import { DistributedLock, LockService } from 'nestlock';
import { once } from 'node:events';
import fs, { createReadStream, type ReadStream } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import * as http2 from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { controllerOf, open, type Reply, type RouteOptions, serveControllers, TTL, writing } from './route-support';
import { closeLater, gate, get, lockModule, log, moduleOf, type Platform, PLATFORMS, until } from './support';

/** A size that exceeds the buffers of a connection, so that the file is not read until the client reads. */
const LARGE = 32 * 1024 * 1024;

let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-files-'));
  await writeFile(join(folder, 'large'), Buffer.alloc(LARGE));
  await writeFile(join(folder, 'small'), 'report');
});

afterAll(() => rm(folder, { recursive: true, force: true }));

/** Describes a route that sends the stream of a file. */
type StreamForm = (openFile: () => ReadStream, length: number) => RouteOptions;

const WITH_LENGTH: Record<string, StreamForm> = {
  'a StreamableFile with a length': (openFile, length) => ({
    handle: () => new StreamableFile(openFile(), { length }),
  }),
  'pipe() after setHeader()': (openFile, length) =>
    writing((response) => openFile().pipe(response.setHeader('Content-Length', length))),
  'pipe() after writeHead()': (openFile, length) =>
    writing((response) => openFile().pipe(response.writeHead(200, { 'Content-Length': length }))),
};

const WITHOUT_LENGTH: Record<string, StreamForm> = {
  'a StreamableFile': (openFile) => ({ handle: () => new StreamableFile(openFile()) }),
  'a returned stream': (openFile) => ({ handle: openFile }),
  'pipe()': (openFile) => writing((response) => openFile().pipe(response)),
};

const sentWithLength: StreamForm = (openFile, length) => ({
  parameter: Res(),
  handle(reply) {
    const fastifyReply = reply as Reply & { header(name: string, value: number): Reply };
    fastifyReply.header('Content-Length', length).send(openFile());
  },
});

/** Describes a route that calls `sendFile()` or `download()`. Fastify's plugin takes a name in its root folder. */
function calling(method: string, name: string): RouteOptions {
  return {
    parameter: Res(),
    handle(reply) {
      const send = Reflect.get(reply, method) as (path: string) => unknown;
      send.call(reply, reply.raw ? name : join(folder, name));
    },
  };
}

const lengthOf = (response: IncomingMessage): Promise<number> =>
  response.reduce((sum: number, chunk: Buffer) => sum + chunk.length, 0);

function serveFile(platform: Platform, route: RouteOptions) {
  return serveControllers(platform, [controllerOf(route)], [], async (app) => {
    if (platform === 'fastify')
      await (app as NestFastifyApplication).register(fastifyStatic, { root: folder, serve: false });
  });
}

describe.each(PLATFORMS)('on %s', (platform) => {
  const withLength = Object.entries({ ...WITH_LENGTH, ...(platform === 'fastify' && { 'send()': sentWithLength }) });
  const methods = platform === 'node' ? [] : ['sendFile', 'download'];

  /** Returns each way to send the file. */
  function routesFor(name: string): [string, RouteOptions][] {
    const openFile = (): ReadStream => createReadStream(join(folder, name));
    const streams = [...withLength, ...Object.entries(WITHOUT_LENGTH)];
    return [
      ...streams.map(([title, form]): [string, RouteOptions] => [title, form(openFile, LARGE)]),
      ...methods.map((method): [string, RouteOptions] => [`${method}()`, calling(method, name)]),
    ];
  }

  describe.each(routesFor('large'))('with %s,', (_, route) => {
    it('the lock lasts until the file has been read', async () => {
      const { url, isHeld, untilFree } = await serveFile(platform, route);
      const response = await open(url);
      expect(await isHeld()).toBe(true);

      expect(await lengthOf(response)).toBe(LARGE);
      await untilFree();
      expect(log.warnings).toEqual([]);
    });

    it('a disconnect releases the lock', async () => {
      const { url, untilFree } = await serveFile(platform, route);
      const response = await open(url);

      response.destroy();
      await untilFree();
    });

    it("a slow download blocks nobody with scope: 'method'", async () => {
      const decorators = [DistributedLock('k', { scope: 'method' })];
      const { url, clock, untilFree } = await serveFile(platform, { ...route, decorators });
      const response = await open(url);
      await untilFree();

      await clock.advance(3 * TTL);
      expect(await lengthOf(response)).toBe(LARGE);
    });
  });

  it.each(withLength)(
    'with %s, the lock does not wait for the read that finds the end of the file',
    async (_, form) => {
      const lastRead = gate();
      let reads = 0;
      const read = (...args: unknown[]): void => {
        reads++;
        const mayRead = reads === 1 ? Promise.resolve() : lastRead.passed;
        void mayRead.then(() => Reflect.apply(fs.read, fs, args));
      };
      const openFile = (): ReadStream => createReadStream(join(folder, 'small'), { fs: { ...fs, read } });
      const { url, isHeld } = await serveFile(platform, form(openFile, 'report'.length));

      try {
        const response = await fetch(url); // keeps its connection open
        expect(await response.text()).toBe('report');
        expect(await isHeld()).toBe(false);
      } finally {
        lastRead.open();
      }
    },
  );

  it('a disconnect releases the lock of a file that emits no "close"', async () => {
    const handle = () => new StreamableFile(createReadStream(join(folder, 'large'), { emitClose: false }));
    const { url, untilFree } = await serveFile(platform, { handle });
    const response = await open(url);

    response.destroy();
    await untilFree();
  });

  for (const method of methods) {
    it(`a missing file of ${method}() releases the lock`, async () => {
      const { url, untilFree } = await serveFile(platform, calling(method, 'missing'));

      expect((await get(url).answer).status).toBe(404);
      await untilFree();
    });
  }
});

it('over HTTP/2, HEAD releases the lock of a piped file', async () => {
  const route = writing((response) => createReadStream(join(folder, 'large')).pipe(response));
  const module = moduleOf({ imports: [lockModule({ shutdownTimeout: 0 })], controllers: [controllerOf(route)] });
  const adapter = new FastifyAdapter({ http2: true } as object);
  const app = closeLater(await NestFactory.create(module, adapter, { logger: false }));
  await app.listen(0, '127.0.0.1');

  const session = http2.connect((await app.getUrl()).replace('https', 'http'));
  try {
    await once(session.request({ ':method': 'HEAD' }), 'response');
    await until(async () => (await app.get(LockService).inspect('k')).holders.length === 0);
  } finally {
    session.destroy();
  }
});
