// Tests "Open connections" of graceful-shutdown.md.
import { Controller, Get, Sse } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, LockService } from 'nestlock';
import { NEVER, startWith } from 'rxjs';
import { closeLater, gate, get, moduleOf } from '../nest/support';
import { until } from '../support/servers/until';
import { locked, service } from './examples';

/** Starts an application with an open stream, and with a locked request that runs until `finish` is called. */
async function start(forceCloseConnections: boolean) {
  const started = gate();
  const finished = gate();

  @Controller()
  class Routes {
    @Sse('events')
    events() {
      return NEVER.pipe(startWith({ data: 'open' }));
    }

    @Get('work')
    @DistributedLock('work')
    async work() {
      started.open();
      await finished.passed;
    }
  }

  const module = moduleOf({ imports: [locked({ shutdownTimeout: '5m' })], controllers: [Routes] });
  const app = closeLater(await NestFactory.create(module, { logger: false, forceCloseConnections }));
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();

  const stream = get(`${url}/events`);
  const request = get(`${url}/work`);
  await Promise.all([stream.started, started.passed]);

  const closeLocks = jest.spyOn(app.get(LockService), 'close');
  return { app, stream, request, closeLocks, finish: finished.open };
}

it('an open stream keeps LockModule from closing', async () => {
  const { app, stream, request, closeLocks, finish } = await start(false);

  const closed = app.close();
  await until('the closing server', () => !app.getHttpServer().listening);
  finish();
  await request.answer;
  expect(closeLocks).not.toHaveBeenCalled();

  stream.cut();
  await closed;
  expect(closeLocks).toHaveBeenCalled();
});

it('forceCloseConnections disconnects all clients, and a locked method keeps its lock', async () => {
  const { app, stream, request, closeLocks, finish } = await start(true);

  const closed = app.close();
  await expect(stream.answer).rejects.toThrow('aborted');
  await expect(request.answer).rejects.toThrow('socket hang up');
  await until('the shutdown of the locks', () => closeLocks.mock.calls.length > 0);
  expect((await service().inspect('work')).holders).toHaveLength(1);

  finish();
  await closed;
  expect((await service().inspect('work')).holders).toEqual([]);
});
