// Tests how nestlock reacts if undocumented Nest behaviour changes, by patching the real Nest classes. These tests also fail if Nest
// changes the metadata keys that it sets on handlers and providers, or the name of its testing module.
import { Controller, Get, Inject, type ModuleMetadata, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { APP_INTERCEPTOR, ApplicationConfig, ModulesContainer } from '@nestjs/core';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host';
import { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper';
import { InterceptorsConsumer } from '@nestjs/core/interceptors/interceptors-consumer';
import { Query } from '@nestjs/graphql';
import { MessagePattern } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLock, Leader, LockService } from 'nestlock';
import { concatMap } from 'rxjs';
import { boot, closeLater, errorOf, log, moduleOf, serve, settle, withBackend } from './support';

afterEach(() => jest.restoreAllMocks());

const passThrough: NestInterceptor = { intercept: (_, next) => next.handle() };

/** Sends a request, and returns whether its lock is still held when an interceptor of the controller would commit. */
async function isHeldAtCommit(globalInterceptor: boolean): Promise<unknown> {
  const isHeld = async (): Promise<boolean> => {
    await settle();
    return (await app.get(LockService).inspect('k')).holders.length > 0;
  };
  @Controller()
  @UseInterceptors({ intercept: (_, next) => next.handle().pipe(concatMap(isHeld)) } satisfies NestInterceptor)
  class Routes {
    @Get()
    @DistributedLock('k')
    async get() {}
  }
  const { app, url } = await serve({ imports: [withBackend({ globalInterceptor }).locks], controllers: [Routes] });
  return (await fetch(url)).json();
}

/** Returns a module with a locked handler and a global interceptor. */
function moduleWith(handler: MethodDecorator, globalInterceptor: boolean): ModuleMetadata {
  class Handlers {
    @handler
    @DistributedLock('k')
    async handle() {}
  }
  const providers = [Handlers, { provide: APP_INTERCEPTOR, useValue: passThrough }];
  return { imports: [withBackend({ globalInterceptor }).locks], providers };
}

it('the boot fails if Nest stores interceptors under another metadata key', async () => {
  const { defineMetadata } = Reflect;
  jest.spyOn(Reflect, 'defineMetadata').mockImplementation((key, ...rest) => {
    defineMetadata(key === '__interceptors__' ? 'renamed' : key, ...rest);
  });
  expect(await errorOf(boot(moduleWith(Get(), true)))).toMatchObject({
    name: 'LockConfigError',
    message: expect.stringContaining('this version of @nestjs/common') as string,
  });
});

it('a lock covers the interceptors of its class if Nest creates no placeholder instances', async () => {
  const instance = Object.getOwnPropertyDescriptor(InstanceWrapper.prototype, 'instance')!;
  jest.spyOn(InstanceWrapper.prototype, 'instance', 'get').mockImplementation(function (this: InstanceWrapper) {
    const isPlaceholder = this.name === 'Routes' && this.initTime === undefined;
    return isPlaceholder ? null : (instance.get!.call(this) as unknown);
  });
  expect(await isHeldAtCommit(false)).toBe(true);
});

it.each([true, false])(
  'a lock covers the interceptors if each gets its own ExecutionContext; globalInterceptor: %p',
  async (globalInterceptor) => {
    const { intercept } = InterceptorsConsumer.prototype;
    const withCopy = (interceptor: NestInterceptor): NestInterceptor => ({
      intercept: (context, next) =>
        interceptor.intercept(
          new ExecutionContextHost([...context.getArgs()], context.getClass(), context.getHandler()),
          next,
        ),
    });
    jest.spyOn(InterceptorsConsumer.prototype, 'intercept').mockImplementation(function (this: unknown, all, ...rest) {
      return intercept.call(this, all.map(withCopy), ...rest);
    });
    expect(await isHeldAtCommit(globalInterceptor)).toBe(true);
  },
);

it('the boot warns if Nest puts another global interceptor first', async () => {
  jest.spyOn(ApplicationConfig.prototype, 'addGlobalInterceptor').mockImplementation(function (
    this: ApplicationConfig,
    interceptor,
  ) {
    this.getGlobalInterceptors().unshift(interceptor);
  });
  await boot(moduleWith(Get(), true));
  expect(log.warnings).toEqual([
    expect.stringMatching(/^Since @nestjs\/core runs another .* Handlers.handle do not cover/),
  ]);
});

it.each<[string, MethodDecorator]>([
  ['@Get', Get()],
  ['@Query', Query(() => Boolean)],
  ['@MessagePattern', MessagePattern('m')],
])('a method with %s is recognised as a handler', async (_, handler) => {
  await boot(moduleWith(handler, false));
  expect(log.warnings).toEqual([expect.stringContaining('Handlers.handle do not cover the global interceptors')]);
});

it("the root module of Nest's testing module is named RootTestModule", async () => {
  const module = closeLater(await Test.createTestingModule({}).compile());
  const names = [...module.get(ModulesContainer).values()].map(({ name }) => name);
  expect(names).toContain('RootTestModule');
});

class ByParameter {
  constructor(@Inject('region') readonly region: string) {}

  @Leader('relay')
  async relay() {}
}

class ByProperty {
  @Inject('region') readonly region!: string;

  @Leader('relay')
  async relay() {}
}

it.each([
  ['self:paramtypes', ByParameter],
  ['self:properties_metadata', ByProperty],
])('the settings that @Inject records in %s are recognised', async (key, Relay) => {
  expect(Reflect.getMetadataKeys(Relay)).toContain(key);

  const regions = ['eu', 'us'].map((useValue) => moduleOf({ providers: [Relay, { provide: 'region', useValue }] }));
  const error = await errorOf(boot({ imports: [withBackend().locks, ...regions] }));
  expect(error.message).toContain(`Several objects of ${Relay.name} share the key`);
});
