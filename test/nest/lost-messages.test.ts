// Tests that a message whose handler cannot acquire the lock is either handled later or logged, and never silently dropped.
import { Controller, Injectable, type NestInterceptor, UseFilters, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, EventPattern, MessagePattern, RmqContext, Transport } from '@nestjs/microservices';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { DistributedLock, type DistributedLockOptions, LockExceptionFilter } from 'nestlock';
import { LockInterceptor, LockService } from 'nestlock';
import { once } from 'node:events';
import { defer, firstValueFrom, lastValueFrom, NEVER, Observable, of } from 'rxjs';
import { io } from 'socket.io-client';
import { WebSocket } from 'ws';
import { freePort } from '../support/servers/ports';
import {
  boot,
  closeLater,
  contended,
  errorOf,
  gate,
  log,
  moduleOf,
  serve,
  settle,
  until,
  withBackend,
} from './support';

@Injectable()
class Ledger {
  @DistributedLock('k')
  async book() {}
}

@Controller()
@UseFilters(LockExceptionFilter)
class Consumer {
  constructor(private readonly ledger: Ledger) {}

  @EventPattern<string>('locked')
  @DistributedLock('k')
  async locked() {}

  @EventPattern<string>('limited')
  @DistributedLock('k', { waitTimeout: 0 })
  async limited() {}

  @EventPattern<string>('unlocked')
  async unlocked() {
    await this.ledger.book();
  }

  @MessagePattern('request')
  @DistributedLock('k')
  async request() {}
}

describe.each(['a microservice', 'a hybrid application'])('in %s', (kind) => {
  async function start(waitTimeout: number) {
    const { backend, locks } = withBackend({ waitTimeout });
    const parts = { imports: [locks], controllers: [Consumer], providers: [Ledger] };
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    const app =
      kind === 'a microservice'
        ? closeLater(await NestFactory.createMicroservice(moduleOf(parts), { ...tcp, logger: log }))
        : (await serve(parts)).app.connectMicroservice(tcp);
    await app.listen();
    const client = ClientProxyFactory.create(tcp);
    closeLater({ close: async () => client.close() });
    return { backend, client, locks: app.get(LockService) };
  }

  describe.each(['locked', 'unlocked'])('each event of the %s handler is logged as an error', (pattern) => {
    const hasInterceptor = pattern === 'locked' || kind === 'a microservice';
    const where = hasInterceptor ? `Consumer.${pattern}` : 'A handler';

    async function expectErrors(cause: string, handler = where): Promise<void> {
      await until(() => log.errors.length >= 3);
      await settle();
      const line = new RegExp(
        `^${handler} did not handle a message \\(lock "k"\\)\\. .*${cause}.* To retry it, see .*/messages\\.md`,
      );
      expect(log.errors).toEqual(Array(3).fill(expect.stringMatching(line)));
    }

    it('if the lock is busy', async () => {
      const { backend, client } = await start(0);
      await backend.holdElsewhere('k');

      // A locked handler stops waiting only if its decorator sets `waitTimeout`.
      const limited = pattern === 'locked' ? 'limited' : pattern;
      for (let i = 0; i < 3; i++) client.emit(limited, i);
      await expectErrors('raise "waitTimeout"', where.replace(pattern, limited));
    });

    it('if the store is down', async () => {
      const { backend, client } = await start(60_000);
      backend.goDown();
      for (let i = 0; i < 3; i++) client.emit(pattern, i);
      await expectErrors('is down');
    });

    it('if the application shuts down', async () => {
      const { backend, client, locks } = await start(60_000);
      await backend.holdElsewhere('k');
      const isWaiting = contended('nestlock:k');
      for (let i = 0; i < 3; i++) client.emit(pattern, i);
      await isWaiting;
      await locks.close();
      await expectErrors('shutting down');
    });
  });

  it('a request whose client receives the error is logged as a warning', async () => {
    const { backend, client } = await start(0);
    await backend.holdElsewhere('k');
    expect(await errorOf(firstValueFrom(client.send('request', {})))).toMatchObject({ code: 'LOCK_TIMEOUT' });
    expect([log.errors, log.warnings]).toEqual([[], [expect.stringMatching(/^Consumer.request did not handle/)]]);
  });
});

// rabbitmq/recipe.test.ts has the tests with a real broker.
it.each<[string, DistributedLockOptions]>([
  ['a busy lock', { waitTimeout: 0 }],
  ["onBusy: 'skip'", { onBusy: 'skip' }],
  ['once', { once: '1d' }],
])('a RabbitMQ handler that does not run because of %s causes one warning', async (_, options) => {
  @Injectable()
  class Orders {
    @EventPattern<string>('ordered')
    @DistributedLock('k', options)
    async onOrdered() {}
  }
  const { backend, locks } = withBackend();
  const orders = (await boot({ imports: [locks], providers: [Orders] })).get(Orders);
  const deliver = async (): Promise<unknown> => {
    const context = new ExecutionContextHost([{}, new RmqContext([{}, {}, 'ordered'])], Orders, orders.onOrdered);
    context.setType('rpc');
    const handled = new LockInterceptor().intercept(context, { handle: () => defer(() => orders.onOrdered()) });
    return lastValueFrom(handled).catch(() => undefined);
  };
  await deliver();
  expect(log.warnings).toEqual([]);
  await backend.holdElsewhere('k');
  await deliver().then(deliver);
  expect(log.warnings).toEqual([expect.stringMatching(/^Orders.onOrdered could not acknowledge/)]);
});

const CLIENTS = {
  'platform-ws': {
    Adapter: WsAdapter,
    async connect(url: string) {
      const socket = new WebSocket(url.replace('http', 'ws'));
      await once(socket, 'open');
      return { send: (event: string) => socket.send(JSON.stringify({ event })), close: () => socket.close() };
    },
  },
  'socket.io': {
    Adapter: IoAdapter,
    async connect(url: string) {
      const socket = io(url, { transports: ['websocket'], forceNew: true, reconnection: false });
      return { send: (event: string) => socket.emit(event), close: () => socket.disconnect() };
    },
  },
};

describe.each(Object.entries(CLIENTS))('over %s, after the sender has disconnected', (_, { Adapter, connect }) => {
  let ran: string[];

  /** Sends messages while the lock is busy, and disconnects. */
  async function sendAndLeave(event: string, options: DistributedLockOptions = {}) {
    const left = gate();
    let arrived = 0;
    ran = [];
    const transaction: NestInterceptor = {
      async intercept(_, next) {
        const result: unknown = await lastValueFrom(next.handle());
        await settle();
        ran.push((await locks.inspect('k')).holders.length > 0 ? 'commit' : 'commit without the lock');
        return of(result);
      },
    };
    const lock = DistributedLock(() => (arrived++, 'k'), { waitTimeout: '1m', ...options }) as MethodDecorator;
    @WebSocketGateway()
    class Editor {
      handleDisconnect = left.open;

      @SubscribeMessage('edit')
      @UseInterceptors(transaction)
      @lock
      async edit() {
        ran.push('edit');
      }

      @SubscribeMessage('watch')
      @lock
      watch(): Observable<unknown> {
        ran.push('watch');
        return NEVER;
      }

      @SubscribeMessage('prepare')
      @lock
      async prepare() {
        ran.push('prepare');
        return NEVER;
      }
    }
    const setup = withBackend({ ttl: '1h' });
    const { app, url } = await serve(
      { imports: [setup.locks], providers: [Editor] },
      { prepare: (app) => app.useWebSocketAdapter(new Adapter(app)) },
    );
    const locks = app.get(LockService);
    const release = await setup.backend.holdElsewhere('k');
    const client = await connect(url);
    for (let i = 0; i < 2; i++) client.send(event);
    await until(() => arrived === 2);
    client.close();
    await left.passed.then(settle);
    return { release, locks, backend: setup.backend };
  }

  it('its messages are handled, and committed under the lock', async () => {
    await (await sendAndLeave('edit')).release();
    await until(() => ran.length === 4);
    expect([ran, log.warnings, log.errors]).toEqual([['edit', 'commit', 'edit', 'commit'], [], []]);
  });

  it('a lock error is logged as an error', async () => {
    (await sendAndLeave('edit')).backend.goDown();
    await until(() => log.errors.length === 2);
    expect(log.errors).toEqual(Array(2).fill(expect.stringMatching(/^Editor.edit did not handle a message/)));
  });

  it('an Observable is cancelled, with a warning for each message', async () => {
    const { release, locks } = await sendAndLeave('watch');
    await release();
    await locks.run('k', settle);
    expect([ran, log.warnings]).toEqual([[], Array(2).fill(expect.stringMatching(/^Editor.watch .* disconnected/))]);
  });

  it('an async method that resolves with an endless Observable runs, and releases its lock', async () => {
    const { release, locks } = await sendAndLeave('prepare');
    await release();
    await locks.run('k', settle);
    expect(ran).toEqual(['prepare', 'prepare']);
  });
});
