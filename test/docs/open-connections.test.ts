// Tests "Open connections" of graceful-shutdown.md.
import { Controller, Get } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestlock';
import { contended, gate, get, serve } from '../nest/support';
import { until } from '../support/servers/until';
import { load, locked, service } from './examples';
import { codeWith, example } from './pages';

const DISCONNECT = 'const disconnect = () => request.socket.destroy();';

/** Starts an application with an open stream, and with a locked request that runs until `finish` is called. */
async function start({ endsStreams = false, forceCloseConnections = false, disconnect = DISCONNECT }) {
  const replace = { '1_000': '10', [DISCONNECT]: disconnect, ...(!endsStreams && { 'this.closing.next();': '' }) };
  const { EventsController } = await load(example('graceful-shutdown', 'EventsController'), replace);
  const started = gate();
  const finished = gate();

  @Controller()
  class Routes {
    @Get('work')
    @DistributedLock('work')
    async work() {
      started.open();
      await finished.passed;
    }
  }

  const imports = [locked({ waitTimeout: '5m', shutdownTimeout: '5m' })];
  const { app, url } = await serve({ imports, controllers: [EventsController, Routes] }, { forceCloseConnections });

  const stream = get(`${url}/events`);
  const request = get(`${url}/work`);
  await Promise.all([stream.started, started.passed]);

  const closeLocks = jest.spyOn(app.get(LockService), 'close');
  return { app, url, controller: EventsController, stream, request, closeLocks, finish: finished.open };
}

it('an open stream keeps LockModule from closing', async () => {
  const { app, stream, request, closeLocks, finish } = await start({});

  const closed = app.close();
  await until('the closing server', () => !app.getHttpServer().listening);
  finish();
  await request.answer;
  expect(closeLocks).not.toHaveBeenCalled();

  stream.cut();
  await closed;
  expect(closeLocks).toHaveBeenCalled();
});

it("the page's stream ends, and a request that waits for a lock still succeeds", async () => {
  const { app, url, stream, request, finish } = await start({ endsStreams: true });
  const isWaiting = contended('nestlock:work');
  const waiting = get(`${url}/work`);
  await isWaiting;

  const closed = app.close();
  await expect(stream.answer).rejects.toThrow('aborted');
  finish();
  await closed;

  expect(await Promise.all([request.answer, waiting.answer])).toMatchObject([{ status: 200 }, { status: 200 }]);
});

it('a client that connects during the shutdown receives a stream before it is disconnected', async () => {
  const { app, url, controller, finish } = await start({ endsStreams: true });
  app.get(controller).onModuleDestroy();
  finish();

  const late = get(`${url}/events`);

  expect(await late.started).toMatchObject([{ statusCode: 200, headers: { 'content-type': 'text/event-stream' } }]);
  await expect(late.answer).rejects.toThrow('aborted');
});

it('with the variant of limits.md for proxies, the response ends before the disconnect', async () => {
  const disconnect = codeWith('docs/limits.md', 'const disconnect');
  const { app, stream, finish } = await start({ endsStreams: true, disconnect });
  finish();

  await app.close();

  expect(await stream.answer).toMatchObject({ status: 200 });
});

it('forceCloseConnections disconnects all clients, and a locked method keeps its lock', async () => {
  const { app, stream, request, closeLocks, finish } = await start({ forceCloseConnections: true });

  const closed = app.close();
  await expect(stream.answer).rejects.toThrow('aborted');
  await expect(request.answer).rejects.toThrow('socket hang up');
  await until('the shutdown of the locks', () => closeLocks.mock.calls.length > 0);
  expect((await service().inspect('work')).holders).toHaveLength(1);

  finish();
  await closed;
  expect((await service().inspect('work')).holders).toEqual([]);
});
