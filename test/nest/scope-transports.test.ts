import { type ClientWritableStream, credentials, type GrpcObject, loadPackageDefinition } from '@grpc/grpc-js';
import type { ServiceClientConstructor } from '@grpc/grpc-js';
import { fromJSON } from '@grpc/proto-loader';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  applyDecorators,
  Controller,
  Injectable,
  type NestInterceptor,
  Scope,
  type Type,
  UseInterceptors,
} from '@nestjs/common';
import { APP_INTERCEPTOR, NestFactory } from '@nestjs/core';
import { GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { ClientProxyFactory, GrpcStreamMethod, MessagePattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { DistributedLock, type DistributedLockOptions, LockConfigError, LockService } from 'nestlock';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { concatMap, count, firstValueFrom, map, Observable } from 'rxjs';
import { WebSocket } from 'ws';
import { freePort } from '../support/servers/ports';
import { boot, closeLater, contended, errorOf, log, moduleOf, serve, settle, withBackend } from './support';

/** Waits briefly after the handler, then replaces the handler's result with a boolean: whether the lock is still held. */
@Injectable()
class Probe implements NestInterceptor {
  constructor(private readonly locks: LockService) {}

  intercept: NestInterceptor['intercept'] = (_, next) =>
    next.handle().pipe(concatMap(async () => (await settle().then(() => this.locks.inspect('k'))).holders.length > 0));
}

describe.each(['handler', 'request'] as const)('with scope: %p, the lock covers', (scope) => {
  it('a class interceptor of a hybrid microservice, which has no global interceptors', async () => {
    @Controller()
    @UseInterceptors(Probe)
    class Handlers {
      @MessagePattern('m')
      @DistributedLock('k', { scope })
      async handle() {}
    }
    const { app } = await serve({ imports: [withBackend().locks], controllers: [Handlers] });
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    await app.connectMicroservice(tcp).listen();
    const client = ClientProxyFactory.create(tcp);
    closeLater({ close: async () => client.close() });
    expect(await firstValueFrom(client.send('m', {}))).toBe(true);
    expect((await app.get(LockService).inspect('k')).holders).toEqual([]);
  });

  it('a class interceptor of a gateway', async () => {
    @WebSocketGateway()
    @UseInterceptors(Probe)
    class Gateway {
      @SubscribeMessage('m')
      @DistributedLock('k', { scope })
      async handle() {}
    }
    const { url } = await serve(
      { imports: [withBackend().locks], providers: [Gateway] },
      { prepare: (app) => app.useWebSocketAdapter(new WsAdapter(app)) },
    );
    const socket = new WebSocket(url.replace('http', 'ws'));
    await once(socket, 'open');
    socket.send(JSON.stringify({ event: 'm' }));
    expect(String(await once(socket, 'message').finally(() => socket.terminate()))).toMatch(/^true/);
  });

  it('a request-scoped global interceptor of a GraphQL resolver', async () => {
    @Resolver()
    class Queries {
      @Query(() => Boolean)
      @DistributedLock('k', { scope })
      async held() {}
    }
    const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true });
    const probe = { provide: APP_INTERCEPTOR, useClass: Probe, scope: Scope.REQUEST };
    const { url } = await serve({ imports: [withBackend().locks, graphql], providers: [Queries, probe] });
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"query":"{ held }"}' };
    expect(await (await fetch(`${url}/graphql`, request)).json()).toEqual({ data: { held: true } });
  });
});

describe('a gRPC client stream', () => {
  const types = {
    Line: { fields: { n: { type: 'int32', id: 1 } } },
    Lines: { methods: { Count: { requestType: 'Line', requestStream: true, responseType: 'Line', comment: '' } } },
  };
  const packageDefinition = fromJSON({ nested: { shop: { nested: types } } }, { defaults: true });

  function countOf(lines: Observable<unknown>): Observable<unknown> {
    return lines.pipe(
      count(),
      map((n) => ({ n })),
    );
  }

  /** Wraps a method in a proxy or a plain function, and copies its metadata, as a tracing decorator does. */
  function Traced(kind: 'proxy' | 'function'): MethodDecorator {
    return (_target, _property, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as (...args: unknown[]) => unknown;
      function plain(this: unknown, ...args: unknown[]) {
        return method.apply(this, args);
      }

      const wrapper = kind === 'proxy' ? new Proxy(method, {}) : plain;
      for (const key of Reflect.getMetadataKeys(method)) {
        Reflect.defineMetadata(key, Reflect.getMetadata(key, method), wrapper);
      }
      descriptor.value = wrapper;
    };
  }

  const Stream = GrpcStreamMethod('Lines');
  const Locked = (key: string, options: DistributedLockOptions = {}) =>
    DistributedLock(key, options) as MethodDecorator;

  /** Creates a controller whose handler has these decorators, from top to bottom. */
  function controllerWith(decorators: readonly MethodDecorator[]): Type {
    @Controller()
    class Lines {
      @applyDecorators(...[...decorators].reverse())
      count(lines: Observable<unknown>): Observable<unknown> {
        return countOf(lines);
      }
    }
    return Lines;
  }

  /** Streams five messages from a gRPC client while the lock is busy. Returns the response or the error. */
  async function streamFiveTo(controller: Type): Promise<unknown> {
    const { backend, locks } = withBackend({ waitTimeout: '5m' });
    const url = `127.0.0.1:${await freePort()}`;
    const app = await NestFactory.createMicroservice(moduleOf({ imports: [locks], controllers: [controller] }), {
      transport: Transport.GRPC,
      options: { url, package: 'shop', packageDefinition },
      logger: log,
    });
    await closeLater(app).listen();

    const shop = loadPackageDefinition(packageDefinition)['shop'] as GrpcObject;
    const Client = shop['Lines'] as ServiceClientConstructor;
    const client = new Client(url, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
    const release = await backend.holdElsewhere('k');
    const waiting = contended('nestlock:k');
    const answer = new Promise((resolve) => {
      const onResponse = (error: unknown, line: unknown): void => resolve(error ?? line);
      const call = client['count']!(onResponse) as ClientWritableStream<object>;
      for (let n = 0; n < 5; n++) call.write({ n });
      call.end();
    });

    // Releases the lock 100 ms after the handler starts waiting. By then, the client has usually sent its whole stream.
    await waiting.then(() => sleep(100)).then(release);
    return answer.finally(() => client.close());
  }

  it.each<[string, MethodDecorator[]]>([
    ['the lock below @GrpcStreamMethod', [Stream, Locked('k')]],
    ["the lock below it, with scope: 'method'", [Stream, Locked('k', { scope: 'method' })]],
    ['one of two locks below it', [Locked('j'), Stream, Locked('k')]],
    ['the lock below it, and a proxy above it', [Traced('proxy'), Stream, Locked('k')]],
  ])('fails the boot with %s', async (_, decorators) => {
    const error = await errorOf(boot({ imports: [withBackend().locks], controllers: [controllerWith(decorators)] }));
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toBe(
      'Lines.count would lose the messages that a gRPC client streams before the lock is acquired. ' +
        'Put each @DistributedLock above @GrpcStreamMethod.',
    );
  });

  it.each<[string, MethodDecorator[]]>([
    ['the lock above @GrpcStreamMethod', [Locked('k'), Stream]],
    ["the lock above it, with scope: 'method'", [Locked('k', { scope: 'method' }), Stream]],
    ["the lock above it, with scope: 'request'", [Locked('k', { scope: 'request' }), Stream]],
    ['two locks above it', [Locked('j'), Locked('k'), Stream]],
    ['a wrapper above the lock', [Traced('function'), Locked('k'), Stream]],
    ['a wrapper below the lock', [Locked('k'), Traced('function'), Stream]],
    ["the lock below it, with scope: 'request'", [Stream, Locked('k', { scope: 'request' })]],
  ])('loses no message with %s', async (_, decorators) => {
    expect(await streamFiveTo(controllerWith(decorators))).toEqual({ n: 5 });
    expect(log.warnings).toEqual([]);
  });

  it('loses no message with the lock decorator below, if the method is async', async () => {
    @Controller()
    class Lines {
      @GrpcStreamMethod('Lines')
      @DistributedLock('k')
      async count(lines: Observable<unknown>): Promise<Observable<unknown>> {
        return countOf(lines);
      }
    }
    expect(await streamFiveTo(Lines)).toEqual({ n: 5 });
  });
});
