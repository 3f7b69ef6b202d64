import { Controller, type NestInterceptor, Param, ParseIntPipe, Post, Req, UseInterceptors } from '@nestjs/common';
import { initContract } from '@ts-rest/core';
import { TsRestHandler, tsRestHandler } from '@ts-rest/nest';
import { DistributedLock, LockService } from 'nestlock';
import type { ServerResponse } from 'node:http';
import { lastValueFrom, of } from 'rxjs';
import { DataSource, type EntityManager } from 'typeorm';
import { get, log, serve, until } from '../nest/support';
import { load, locked, postgres, printed, service, toClose } from './examples';
import { example, exampleFile } from './pages';
import { expectAllToHaveRun } from './run';

it('two instances lose no update behind a transaction interceptor', async () => {
  const source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  toClose.push(() => source.destroy());
  await source.query("CREATE TABLE article AS SELECT '' AS tags");

  const transaction: NestInterceptor = {
    async intercept(context, next) {
      const result = await source.transaction(async (tx) => {
        context.switchToHttp().getRequest().tx = tx;
        return lastValueFrom(next.handle());
      });
      return of(result);
    },
  };

  @Controller('articles')
  @UseInterceptors(transaction)
  class ArticlesController {
    @Post(':id/tags')
    @DistributedLock('article:{_id}')
    async addTag(@Param('id', ParseIntPipe) _id: number, @Req() { tx }: { tx: EntityManager }) {
      const [{ tags }] = await tx.query('SELECT tags FROM article');
      await tx.query('UPDATE article SET tags = $1', [`${tags}x`]);
    }
  }

  const start = () => serve({ imports: [locked({ waitTimeout: '1m' })], controllers: [ArticlesController] });
  const instances = [await start(), await start()];
  const tag = (_: unknown, i: number) => fetch(`${instances[i % 2]!.url}/articles/7/tags`, { method: 'POST' });
  await Promise.all(Array.from({ length: 20 }, tag));
  expect(await source.query('SELECT tags FROM article')).toEqual([{ tags: 'x'.repeat(20) }]);
});

it('a ts-rest handler runs under the lock of its device', async () => {
  const c = initContract();
  const contract = c.router({
    restart: { method: 'POST', path: '/devices/:id', body: c.noBody(), responses: { 201: c.type<object>() } },
  });

  @Controller()
  class DevicesController {
    constructor(private readonly locks: LockService) {}

    @TsRestHandler(contract.restart)
    handler() {
      return tsRestHandler(contract.restart, async ({ params }) => {
        const device = params.id.toUpperCase();
        const body = await this.locks.run(`device:${device}`, () => ({ device, keys: this.locks.current()?.keys }));
        return { status: 201, body };
      });
    }
  }

  const { url } = await serve({ imports: [locked({ waitTimeout: 0 })], controllers: [DevicesController] });
  const post = (device: string) => fetch(`${url}/devices/${device}`, { method: 'POST' });
  expect(await (await post('7a')).json()).toEqual({ device: '7A', keys: ['device:7A'] });
  await service().acquire('device:8', { onShutdown: 'release' });
  expect((await post('8')).status).toBe(423);
});

it("with scope: 'request', the pipe runs under the lock", async () => {
  const { PlaylistsController, PlaylistPipe } = await load(example('handlers', 'PlaylistPipe'));
  const { app, url } = await serve({ imports: [locked()], controllers: [PlaylistsController] });
  PlaylistPipe.prototype.transform = async () => {
    const { holders } = await app.get(LockService).inspect('playlist:7');
    console.log(`${holders.length} holder`);
  };

  await fetch(`${url}/playlists/7/tracks`, { method: 'POST' });

  expect(printed).toEqual(['1 holder']);
});

it("with scope: 'request', the pipe rejects another spelling of the id", async () => {
  const { PlaylistsController } = await load(example('handlers', 'PlaylistPipe'));
  const { url } = await serve({ imports: [locked()], controllers: [PlaylistsController] });
  const addTrack = (id: string) => fetch(`${url}/playlists/${id}/tracks`, { method: 'POST' });

  expect((await addTrack('7')).status).toBe(201);
  expect((await addTrack('07')).status).toBe(404);
});

describe('a long poll', () => {
  async function startPoll(replace = {}) {
    const { CommandsController } = await load(exampleFile('snippets', 'commands.controller.ts'), replace);
    const { app, url } = await serve({ imports: [locked()], controllers: [CommandsController] });
    const { commands } = app.get(CommandsController);
    const responses: ServerResponse[] = [];
    app.getHttpServer().on('request', (_: unknown, response: ServerResponse) => responses.push(response));
    return { locks: app.get(LockService), commands, responses, client: get(`${url}/devices/7/next-command`) };
  }

  it('receives the command for its device', async () => {
    const { commands, client } = await startPoll();
    await until(() => commands.observed);

    commands.next({ device: '8', text: 'stop' });
    commands.next({ device: '7', text: 'restart' });
    expect(JSON.parse((await client.answer).text)).toEqual({ device: '7', text: 'restart' });
  });

  it('ends at its timeout', async () => {
    const { client } = await startPoll({ '25_000': '10' });

    expect(await client.answer).toMatchObject({ status: 200, text: '' });
  });

  it('releases its lock if the client has disconnected during an earlier step', async () => {
    const step = `this.commands.pipe(take(1), switchMap(() => poll))`;
    const { locks, commands, client, responses } = await startPoll({
      'take, takeUntil': 'switchMap, take, takeUntil',
      'return this.commands.pipe(': 'const poll = this.commands.pipe(',
      'defaultIfEmpty(null),\n    );': `defaultIfEmpty(null),\n    );\n    return ${step};`,
    });
    await until(() => commands.observed);
    client.cut();
    await until(() => responses[0]!.destroyed);

    commands.next({ device: '8', text: 'finish the step' });
    await until(async () => (await locks.inspect('poll:7')).holders.length === 0);
    expect(commands.observed).toBe(false);
  });

  it('releases its lock at a disconnect', async () => {
    const { locks, commands, client } = await startPoll();
    await until(() => commands.observed);

    client.cut();
    await until(async () => (await locks.inspect('poll:7')).holders.length === 0);
    expect([...log.warnings, ...log.errors]).toEqual([]);
  });
});

expectAllToHaveRun('handlers');
