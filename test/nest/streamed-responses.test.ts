// Tests that a locked route keeps its locks until a body of unknown length has ended, and that no client keeps them for ever.
import { Controller, Get, Injectable, Res, StreamableFile, UseInterceptors } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import type { TestLockBackend } from 'nestlock/testing';
import { errorMonitor, once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { concatMap, of } from 'rxjs';
import {
  type Decorator,
  endless,
  open,
  rawOf,
  type Reply,
  type RouteOptions,
  serveControllers,
  serveRoute,
  Source,
  TTL,
  writing,
} from './route-support';
import { errorOf, gate, get, log, piping, type Platform, PLATFORMS, settle, until } from './support';

/** The warning that `isHeld` causes after a minute, because it is a caller that the lock keeps out. */
const LONG_HOLD = expect.stringContaining('has kept other callers out');

type Chunks = AsyncGenerator<Buffer, void>;

/** Describes a route that responds with the chunks. */
type Form = (chunks: Chunks) => RouteOptions;

const returning = (create: () => unknown): RouteOptions => ({ handle: create });

const sending = (create: () => unknown): RouteOptions => ({
  parameter: Res(),
  handle: (reply) => void reply.send(create()),
});

async function writeAll(chunks: Chunks, response: ServerResponse): Promise<void> {
  for await (const chunk of chunks) response.write(chunk);
  response.end();
}

const nodeStream: Form = (chunks) => returning(() => Readable.from(chunks));
const webResponse: Form = (chunks) => returning(() => new Response(ReadableStream.from(chunks)));
const pipe: Form = (chunks) => writing((response) => Readable.from(chunks).pipe(response));

/** The forms whose source nestlock can stop. */
const STOPPABLE: Record<string, Form> = {
  'a Response': webResponse,
  'a web stream': (chunks) => returning(() => ReadableStream.from(chunks)),
  'a Node stream': nodeStream,
  'a StreamableFile': (chunks) => returning(() => new StreamableFile(Readable.from(chunks))),
  'an Observable of a StreamableFile': (chunks) => returning(() => of(new StreamableFile(Readable.from(chunks)))),
  'pipe()': pipe,
};

/** Only Fastify's `send()` accepts streams. */
const SENT: Record<string, Form> = {
  'send() with a Node stream': (chunks) => sending(() => Readable.from(chunks)),
  'send() with a web stream': (chunks) => sending(() => ReadableStream.from(chunks)),
};

/** The forms of which nestlock sees only the response. */
const OPAQUE: Record<string, Form> = {
  'an async iterable': (chunks) => returning(() => ({ [Symbol.asyncIterator]: () => chunks })),
  'pipeline() with a generator': (chunks) => writing((response) => void pipeline(chunks, response).catch(() => {})),
  'writeHead()': (chunks) => writing((response) => void writeAll(chunks, response.writeHead(200))),
  'write()': (chunks) =>
    writing(async (response) => {
      const first = await chunks.next();
      response.write(first.value);
      void writeAll(chunks, response);
    }),
};

const stoppableOn = (platform: Platform) => Object.entries({ ...STOPPABLE, ...(platform === 'fastify' && SENT) });

/** One form for each way in which nestlock follows a body. */
const MAIN_FORMS = Object.entries({ 'a Response': webResponse, 'a Node stream': nodeStream, 'pipe()': pipe });

/** A chunk that exceeds the high-water mark of a response. */
const CHUNK = Buffer.alloc(128 * 1024);

/** A chunk that exceeds the buffers of a connection, so that only a reading client lets the response drain. */
const LARGE_CHUNK = Buffer.alloc(32 * 1024 * 1024);

const warningsWith = (text: string): string[] => log.warnings.filter((warning) => warning.includes(text));

describe.each(PLATFORMS)('on %s', (platform) => {
  /** Requests the route, and waits until its source is in the step after the first chunk. */
  async function startStream(form: Form, decorators: Decorator[] = [DistributedLock('k')]) {
    const source = new Source();
    const served = await serveRoute(platform, { ...form(source.chunks()), decorators });
    const client = get(served.url);
    await client.started;
    await until(() => source.isInStep);

    const disconnect = async (): Promise<void> => {
      const closed = once(served.responses[0]!, 'close');
      client.cut();
      await closed;
    };
    return { ...served, source, client, disconnect };
  }

  describe('the lock is kept until the body has ended', () => {
    it.each([...stoppableOn(platform), ...Object.entries(OPAQUE)])('with %s', async (_, form) => {
      const { source, client, isHeld, untilFree } = await startStream(form);
      expect(await isHeld()).toBe(true);

      source.finishStep();
      expect(await client.answer).toMatchObject({ status: 200, text: 'one two' });
      await untilFree();
      expect(log.warnings).toEqual([]);
    });

    describe.each(MAIN_FORMS)('with %s', (_, form) => {
      it.each([
        ['several keys', () => [DistributedLock(['a', 'b'])]],
        ['two locks', () => [DistributedLock('a'), DistributedLock('b')]],
        ["scope: 'request'", () => [DistributedLock(['a', 'b'], { scope: 'request' })]],
      ])('and %s', async (_, decorators) => {
        const { source, client, isHeld, untilFree } = await startStream(form, decorators());
        expect(await isHeld('a')).toBe(true);
        expect(await isHeld('b')).toBe(true);

        source.finishStep();
        expect(await client.answer).toMatchObject({ status: 200, text: 'one two' });
        await untilFree('a');
        await untilFree('b');
      });
    });

    it('also if the source is silent for longer than the ttl', async () => {
      const { source, client, clock, isHeld } = await startStream(nodeStream);
      await clock.advance(5 * TTL);
      expect(await isHeld()).toBe(true);

      source.finishStep();
      expect(await client.answer).toMatchObject({ text: 'one two' });
      expect(log.warnings).toEqual([LONG_HOLD]);
    });

    it('also if an interceptor locks the same key after the handler', async () => {
      const source = new Source();
      const audit = jest.fn((result: unknown) => result);
      const runAudit = (result: unknown): Promise<unknown> => served.locks.run('k', () => audit(result));
      const interceptor = piping((results) => results.pipe(concatMap(runAudit)));
      const decorators = [UseInterceptors(interceptor), DistributedLock('k')];
      const served = await serveRoute(platform, { ...webResponse(source.chunks()), decorators });

      const client = get(served.url);
      await until(() => source.isInStep);
      expect(audit).toHaveBeenCalledTimes(1);
      expect(await served.isHeld()).toBe(true);

      source.finishStep();
      expect(await client.answer).toMatchObject({ status: 200, text: 'one two' });
      await served.untilFree();
    });
  });

  it('an async iterable releases the lock if the response emits no "close", as on AWS Lambda', async () => {
    const handle = (reply: Reply): AsyncIterable<Buffer> => {
      const response = rawOf(reply);
      const emit = response.emit.bind(response);
      response.emit = (event: string, ...args: unknown[]) => event !== 'close' && emit(event, ...args);
      return { [Symbol.asyncIterator]: () => Readable.from([Buffer.from('page')])[Symbol.asyncIterator]() };
    };
    const { url, untilFree } = await serveRoute(platform, { parameter: Res({ passthrough: true }), handle });

    expect((await get(url).answer).text).toBe('page');
    await untilFree();
  });

  it('a helper named "stream" on the response is not taken for the stream of HTTP/2', async () => {
    const handle = (reply: Reply): Readable => {
      Object.assign(rawOf(reply), { stream: () => undefined });
      return Readable.from([Buffer.from('page')]);
    };
    const { url } = await serveRoute(platform, { parameter: Res({ passthrough: true }), handle });

    expect(await get(url).answer).toMatchObject({ status: 200, text: 'page' });
  });

  it('a streamed Response keeps its status and headers', async () => {
    const init = { status: 201, headers: { 'x-turn': '7' } };
    const { url } = await serveRoute(platform, { handle: () => new Response('saved', init) });

    expect(await get(url).answer).toMatchObject({ ...init, text: 'saved' });
  });

  it('Response.json() ends after the release, so that the next request need not wait', async () => {
    const decorators = [DistributedLock('k', { waitTimeout: 0 })];
    const { url, backend, responses } = await serveRoute(platform, { handle: () => Response.json(1), decorators });
    const release = delayReleases(backend);

    const first = get(url);
    await until(() => release.hasBegun);
    await first.started;
    await settle();
    expect(responses[0]!.writableEnded).toBe(false);

    release.finish();
    expect(await first.answer).toMatchObject({ status: 200, text: '1' });
    expect(await get(url).answer).toMatchObject({ status: 200, text: '1' });
  });

  describe('after a disconnect', () => {
    it.each(stoppableOn(platform))('the lock waits for the current step of %s', async (_, form) => {
      const { source, disconnect, isHeld, untilFree } = await startStream(form);
      await disconnect();
      expect(await isHeld()).toBe(true);

      source.finishStep();
      await untilFree();
      expect(source.hasStopped).toBe(true);
    });

    it.each(Object.entries(OPAQUE))('the lock of %s is released', async (_, form) => {
      const { disconnect, untilFree } = await startStream(form);
      await disconnect();
      await untilFree();
    });

    it.each(MAIN_FORMS)('that precedes the return of %s, the lock is released', async (_, form) => {
      const route = form(endless(Buffer.from('row')));
      const mayReturn = gate();
      const handle = jest.fn((reply: Reply) => mayReturn.passed.then(() => route.handle(reply)));
      const { url, responses, untilFree } = await serveRoute(platform, { ...route, handle });

      const client = get(url);
      await until(() => handle.mock.calls.length > 0);
      client.cut();
      await once(responses[0]!, 'close');

      mayReturn.open();
      await untilFree();
    });

    it('that precedes pipe(), no step of the source runs without the lock', async () => {
      const mayReturn = gate();
      const source = Readable.from(endless(Buffer.from('row')));
      const { handle } = writing((response) => mayReturn.passed.then(() => source.pipe(response)));
      const started = jest.fn(handle);
      const { url, responses, untilFree } = await serveRoute(platform, { parameter: Res(), handle: started });

      const client = get(url);
      await until(() => started.mock.calls.length > 0);
      client.cut();
      await once(responses[0]!, 'close');

      mayReturn.open();
      await untilFree();
      expect(source.closed).toBe(true);
    });

    it('a piped source that has another reader is not destroyed', async () => {
      const feed = new Readable({ read() {} });
      const otherReader = feed.pipe(new PassThrough());
      const { url, untilFree } = await serveRoute(
        platform,
        writing((response) => feed.pipe(response).flushHeaders()),
      );

      const response = await open(url);
      response.destroy();
      await untilFree();
      expect(feed.destroyed).toBe(false);

      feed.push('news');
      feed.push(null);
      expect(String(await otherReader.toArray())).toBe('news');
    });

    it('a piped source to which other code writes is not destroyed', async () => {
      const feed = new PassThrough();
      const { url, untilFree } = await serveRoute(
        platform,
        writing((response) => feed.pipe(response).flushHeaders()),
      );

      const response = await open(url);
      response.destroy();
      await untilFree();
      expect(feed.destroyed).toBe(false);
    });

    it('a source that does not stop is logged, and keeps the lock until maxHold', async () => {
      const decorators = [DistributedLock('k', { maxHold: 5 * TTL })];
      const { clock, disconnect, isHeld, untilFree } = await startStream(nodeStream, decorators);
      await disconnect();

      await clock.advance(4 * TTL);
      expect(log.warnings).toEqual([
        expect.stringMatching(/^Routes\.route keeps its lock, .* still running .*"maxHold"/),
      ]);
      expect(await isHeld()).toBe(true);

      await clock.advance(2 * TTL);
      await untilFree();
    });

    it('"once" is recorded', async () => {
      const decorators = [DistributedLock(() => 'k', { once: '1h' })];
      const { source, locks, disconnect, untilFree } = await startStream(nodeStream, decorators);
      await disconnect();
      source.finishStep();
      await untilFree();

      const repeat = jest.fn();
      await locks.once('k', repeat, { remember: '1h' });
      expect(repeat).not.toHaveBeenCalled();
    });

    it('a response that was queued behind another on the connection releases its lock', async () => {
      const keys = ['first', 'queued'];
      const handle = jest.fn(() => Readable.from(endless(Buffer.from('row'))));
      const decorators = [DistributedLock(() => keys.shift()!)];
      const { url, clock, responses, untilFree } = await serveRoute(platform, { handle, decorators });

      const socket = connect(Number(new URL(url).port), '127.0.0.1');
      socket.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(2));
      await until(() => handle.mock.calls.length === 2);
      socket.destroy();
      await until(() => responses[0]!.destroyed);

      await clock.advance(TTL);
      await untilFree('first');
      await untilFree('queued');
    });
  });

  describe.each(MAIN_FORMS)('with %s', (_, form) => {
    /** Requests an endless body, and then lets its connection accept no data. */
    async function startBlocked() {
      const blocked = gate();
      async function* chunks(): Chunks {
        yield Buffer.from('first');
        await blocked.passed;
        yield* endless(CHUNK);
      }
      const served = await serveRoute(platform, form(chunks()));
      const response = await open(served.url);
      await once(response, 'data');

      const sent = served.responses[0]!;
      sent.socket!.cork();
      blocked.open();
      await until(() => sent.writableNeedDrain);
      return { ...served, response, sent };
    }

    it('a client that stops reading is cut off after one to two ttl', async () => {
      const { clock, sent, isHeld, untilFree } = await startBlocked();

      await clock.advance(TTL);
      expect(await isHeld()).toBe(true);
      expect(log.warnings).toEqual([]);

      await clock.advance(TTL);
      expect(log.warnings).toEqual([expect.stringMatching(/^Routes\.route has cut off .* stopped reading/)]);
      await untilFree();
      expect(sent.destroyed).toBe(true);
    });

    it('a slow client that keeps reading is not cut off', async () => {
      const { clock, sent, isHeld } = await startBlocked();

      for (let interval = 0; interval < 3; interval++) {
        await until(() => sent.writableNeedDrain);
        await clock.advance(TTL);
        expect(log.warnings).toEqual([]);

        const drained = once(sent, 'drain');
        sent.socket!.uncork();
        sent.socket!.cork();
        await drained;
      }
      expect(await isHeld()).toBe(true);
    });

    it('a client may take longer than two ttl for one large chunk', async () => {
      const { url, clock, responses, isHeld } = await serveRoute(platform, form(endless(LARGE_CHUNK)));
      const response = await open(url);
      await until(() => responses[0]!.writableNeedDrain);
      await clock.advance(5 * TTL);

      response.resume();
      await once(responses[0]!, 'drain');
      expect(await isHeld()).toBe(true);
      expect(log.warnings).toEqual([LONG_HOLD]);
    });

    it('a client that stops reading a large chunk is cut off', async () => {
      const route = { ...form(endless(LARGE_CHUNK)), decorators: [DistributedLock('k', { ttl: 200 })] };
      const { url, clock, responses, untilFree } = await serveRoute(platform, route);
      const response = await open(url);
      await until(() => responses[0]!.writableNeedDrain);

      await clock.advance(200);
      await untilFree();
      expect(log.warnings).toEqual([expect.stringMatching(/^Routes\.route has cut off .* stopped reading/)]);
      await expect(response.toArray()).rejects.toMatchObject({ code: 'ECONNRESET' });
    });

    it('a lost lock cuts the response off, and stops its source', async () => {
      const { source, client, backend, responses } = await startStream(form);
      backend.lose('k');
      expect(responses[0]!.destroyed).toBe(true);
      expect(await errorOf(client.answer)).toMatchObject({ code: 'ECONNRESET' });
      expect(warningsWith('Routes.route has cut off a streamed response, because its lock')).toHaveLength(1);

      source.finishStep();
      await until(() => source.hasStopped);
    });
  });

  it('a source that the application resumes after a disconnect finishes its work under the lock', async () => {
    let hasFinished = false;
    const resuming: Form = (chunks) =>
      writing((response) => {
        const stream = Readable.from(chunks).once('end', () => (hasFinished = true));
        stream.pipe(response);
        response.once('close', () => stream.resume());
      });
    const { source, disconnect, isHeld, untilFree } = await startStream(resuming);

    await disconnect();
    expect(await isHeld()).toBe(true);

    source.finishStep();
    await untilFree();
    expect(hasFinished).toBe(true);
  });

  it('a declared Observable keeps the lock until the body that it emits has ended', async () => {
    const source = new Source();
    @Controller()
    class Exports {
      @Get()
      @DistributedLock('k', { returns: 'observable' })
      download() {
        return of(new StreamableFile(Readable.from(source.chunks())));
      }
    }
    const { url, isHeld, untilFree } = await serveControllers(platform, [Exports]);
    const client = get(url);
    await until(() => source.isInStep);
    expect(await isHeld()).toBe(true);

    source.finishStep();
    expect(await client.answer).toMatchObject({ text: 'one two' });
    await untilFree();
  });

  it('maxHold cuts the response off', async () => {
    const { client, clock } = await startStream(nodeStream, [DistributedLock('k', { maxHold: 3 * TTL })]);
    await clock.advance(3 * TTL);

    expect(warningsWith('because its lock is no longer held')).toHaveLength(1);
    expect(await errorOf(client.answer)).toMatchObject({ code: 'ECONNRESET' });
  });

  it('a body that has ended is no longer supervised', async () => {
    const { source, client, clock, untilFree } = await startStream(nodeStream);
    source.finishStep();
    await client.answer;
    await untilFree();

    await clock.advance(5 * TTL);
    expect(log.warnings).toEqual([]);
  });

  // Jest fails a test in which an "error" event has no listener.
  describe('a pipe that writes after the error response raises no uncaught exception', () => {
    let lateWrites: unknown[];

    beforeEach(() => {
      lateWrites = [];
    });

    /** Pipes a source whose chunk arrives just after an exception filter has ended the response. */
    function pipeLateChunk(response: ServerResponse): void {
      const source = new Readable({ read() {} });
      response.on(errorMonitor, (error) => lateWrites.push(error));
      response.once('prefinish', () => source.push('late'));
      source.pipe(response);
    }

    async function expectSurvival(url: string): Promise<void> {
      const { status } = await get(url).answer;
      expect(status).toBeGreaterThanOrEqual(500);
      await until(() => lateWrites.length > 0);
      expect(lateWrites).toMatchObject([{ code: 'ERR_STREAM_WRITE_AFTER_END' }]);
    }

    it('if the route has lost its lock', async () => {
      const route = writing((response) => {
        served.backend.lose('k');
        pipeLateChunk(response);
      });
      const served = await serveRoute(platform, route);

      await expectSurvival(served.url);
    });

    it('if a service method has lost its lock', async () => {
      @Injectable()
      class Reports {
        @DistributedLock('k')
        async send(response: ServerResponse): Promise<void> {
          served.backend.lose('k');
          pipeLateChunk(response);
        }
      }

      @Controller()
      class Downloads {
        constructor(private readonly reports: Reports) {}

        @Get()
        async download(@Res() reply: Reply): Promise<void> {
          await this.reports.send(rawOf(reply));
        }
      }
      const served = await serveControllers(platform, [Downloads], [Reports]);

      await expectSurvival(served.url);
    });

    it('if an interceptor fails after the method', async () => {
      const failCommit = (): Promise<never> => Promise.reject(new Error('The commit has failed'));
      const interceptor = piping((results) => results.pipe(concatMap(failCommit)));
      const decorators = [UseInterceptors(interceptor), DistributedLock('k')];
      const { url, untilFree } = await serveRoute(platform, { ...writing(pipeLateChunk), decorators });

      await expectSurvival(url);
      await untilFree();
    });
  });
});

/** Makes the store answer no release until the test calls `finish()`. */
function delayReleases(backend: TestLockBackend) {
  const mayRelease = gate();
  const releases = { hasBegun: false, finish: () => mayRelease.open() };
  const acquire = backend.acquire.bind(backend);

  backend.acquire = async (claim) => {
    const grant = await acquire(claim);
    if (!grant) return null;

    const release = grant.release.bind(grant);
    grant.release = async (outcome) => {
      releases.hasBegun = true;
      await mayRelease.passed;
      return release(outcome);
    };
    return grant;
  };
  return releases;
}
