// Tests that the operator reads why calls fail during an outage, without one log line for each call.
import { ApolloDriver } from '@nestjs/apollo';
import { Controller, Get, Injectable, type INestApplication, Query as QueryParam, UseFilters } from '@nestjs/common';
import { GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { DistributedLock, LockExceptionFilter, LockService, LockUnavailableError } from 'nestlock';
import { once } from 'node:events';
import { firstValueFrom } from 'rxjs';
import { WebSocket } from 'ws';
import { Alarm } from '../../lib/core/runtime/alarm';
import { flushOutages } from '../../lib/nest/requests/log-outage';
import { FakeClock } from '../../lib/testing';
import { freePort } from '../support/servers/ports';
import { closeLater, errorOf, get, log, PLATFORMS, type Platform, serve, withBackend } from './support';

afterEach(() => jest.restoreAllMocks());

@Injectable()
class Ledger {
  @DistributedLock('k', { waitTimeout: 0 })
  async book() {}
}

@Controller()
@UseFilters(LockExceptionFilter)
class Handlers {
  constructor(private readonly ledger: Ledger) {}

  @Get('locked')
  @DistributedLock('k')
  async locked() {}

  @Get('unlocked')
  unlocked() {
    return this.ledger.book();
  }

  @Get('fail')
  fail(@QueryParam('cause') cause: string) {
    throw new LockUnavailableError(cause);
  }

  @MessagePattern('request')
  @DistributedLock('k')
  async request() {}
}

@Resolver()
class Queries {
  constructor(private readonly ledger: Ledger) {}

  @Query(() => Boolean, { nullable: true })
  book() {
    return this.ledger.book();
  }
}

@WebSocketGateway()
@UseFilters(LockExceptionFilter)
class Gateway {
  @SubscribeMessage('book')
  @DistributedLock('k')
  async book() {}
}

async function start(platform: Platform = 'express') {
  const { backend, locks } = withBackend();
  const graphql = platform === 'express' ? [GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true })] : [];
  const parts = { imports: [locks, ...graphql], controllers: [Handlers], providers: [Ledger, Queries, Gateway] };
  const prepare = (app: INestApplication) => app.useWebSocketAdapter(new WsAdapter(app));
  return { backend, ...(await serve(parts, { platform, prepare })) };
}

/** Moves the timer of the log's interval to a fake clock. Returns that clock. */
function freezeInterval(): FakeClock {
  const [clock, { set }] = [new FakeClock(), Alarm.prototype];
  jest.spyOn(Alarm.prototype, 'set').mockImplementation(function (this: Alarm, ms, callback) {
    if (callback === flushOutages) clock.setTimeout(callback, ms);
    else set.call(this, ms, callback);
  });
  return clock;
}

type Connect = (url: string, app: INestApplication) => Promise<() => Promise<unknown>>;

const route =
  (path: string): Connect =>
  async (url) =>
  async () =>
    (await get(`${url}/${path}`).answer).text;

const graphql: Connect = async (url) => async () => {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"query":"{ book }"}' };
  return (await fetch(`${url}/graphql`, init)).text();
};

const rpc: Connect = async (_, app) => {
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  await app.connectMicroservice(tcp).listen();
  const client = ClientProxyFactory.create(tcp);
  closeLater({ close: async () => client.close() });
  return async () => JSON.stringify(await errorOf(firstValueFrom(client.send('request', {}))));
};

const webSocket: Connect = async (url) => {
  const socket = new WebSocket(url.replace('http', 'ws'));
  await once(socket, 'open');
  return async () => (socket.send('{"event":"book"}'), String(await once(socket, 'message')));
};

it.each<[string, Platform, Connect, string]>([
  ...PLATFORMS.flatMap((platform): [string, Platform, Connect, string][] => [
    ['a locked route', platform, route('locked'), 'Handlers.locked failed with LOCK_UNAVAILABLE'],
    ['a route that calls a locked service', platform, route('unlocked'), 'A handler failed with LOCK_UNAVAILABLE'],
  ]),
  ['GraphQL', 'express', graphql, 'A handler failed with LOCK_UNAVAILABLE'],
  ['RPC', 'express', rpc, 'Handlers.request did not handle a message (lock "k")'],
  ['WebSockets', 'express', webSocket, 'Gateway.book did not handle a message (lock "k")'],
])('%s on %s: the cause is logged at once, and then with a count', async (_, platform, connect, beginning) => {
  const { app, url, backend } = await start(platform);
  const call = await connect(url, app);
  const clock = freezeInterval();
  const line = `${beginning}. The lock could not be acquired: the test backend is down`;
  backend.goDown();
  expect(await call()).toMatch(/^(?!.*test backend).*LOCK_UNAVAILABLE/s);
  expect(log.errors).toEqual([line]);
  for (let i = 0; i < 20; i++) await call();
  await clock.advance(9_999);
  expect(log.errors).toEqual([line]);
  await clock.advance(1);
  await call();
  expect([log.errors, log.warnings]).toEqual([
    [line, `Further failures in the last 10 s: 20. Latest: ${line}`, line],
    [],
  ]);
});

it('three causes are logged per interval, and the shutdown logs the remaining count', async () => {
  const { app, url } = await start();
  freezeInterval();
  for (const cause of ['a', 'a', 'b', 'c', 'd', 'e']) await get(`${url}/fail?cause=${cause}`).answer;
  await app.close();
  const line = (cause: string): string => `A handler failed with LOCK_UNAVAILABLE. ${cause}`;
  expect(log.errors).toEqual([
    ...['a', 'b', 'c'].map(line),
    `Further failures in the last 10 s: 3. Latest: ${line('e')}`,
  ]);
});

it('each application logs its own outage', async () => {
  for (const { url, backend } of [await start('fastify'), await start('fastify')]) {
    backend.goDown();
    for (const path of ['locked', 'unlocked']) await get(`${url}/${path}`).answer;
  }
  expect(log.errors).toHaveLength(4);
});

it('a 503 of a shutdown is logged, and a 423 is not', async () => {
  const { app, url, backend } = await start();
  await backend.holdElsewhere('k');
  expect([(await get(`${url}/unlocked`).answer).status, log.errors, log.warnings]).toEqual([423, [], []]);
  await app.get(LockService).close();
  expect((await get(`${url}/unlocked`).answer).status).toBe(503);
  expect(log.errors).toEqual([expect.stringMatching(/failed with LOCK_NOT_READY.* shutting down/)]);
});
