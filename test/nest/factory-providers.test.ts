import { Inject, Injectable, type OnModuleInit, Scope } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockService } from 'nestlock';
import { attachLocks } from 'nestlock/testing';
import { boot, errorOf, moduleOf, withBackend } from './support';

class Service {
  constructor(readonly name = 'service') {}

  @DistributedLock('key')
  async work() {
    return this.name;
  }
}

it('objects of useFactory and useValue are locked', async () => {
  const { backend, locks } = withBackend();
  const value = new Service('value');
  const app = await boot({
    imports: [
      locks,
      moduleOf({
        providers: [
          { provide: 'value', useValue: value },
          { provide: 'factory', useFactory: () => new Service('factory') },
          { provide: 'async factory', useFactory: async () => new Service('async factory') },
          { provide: 'alias', useExisting: 'factory' },
        ],
      }),
    ],
  });
  for (const token of ['value', 'factory', 'async factory']) {
    expect(await app.get<Service>(token, { strict: false }).work()).toBe(token);
  }
  expect(await app.get<Service>('alias', { strict: false }).work()).toBe('factory');
  expect(backend.acquired('key')).toHaveLength(4);
});

it('objects of a transient factory, and objects in an array, are locked', async () => {
  const { backend, locks } = withBackend();
  const app = await boot({
    imports: [locks],
    providers: [
      { provide: 'transient', scope: Scope.TRANSIENT, useFactory: () => new Service('transient') },
      { provide: 'user', inject: ['transient'], useFactory: (service: Service) => ({ service }) },
      { provide: 'array', useFactory: () => [new Service('in an array')] },
    ],
  });
  expect(await app.get<{ service: Service }>('user').service.work()).toBe('transient');
  expect(await app.get<Service[]>('array')[0]!.work()).toBe('in an array');
  expect(backend.acquired('key')).toHaveLength(2);
});

it('objects of useFactory are locked in tests that neither start nor close their modules', async () => {
  for (const name of ['first', 'second']) {
    const { backend, locks } = withBackend();
    const providers = [{ provide: 'service', useFactory: () => new Service(name) }];
    const module = await Test.createTestingModule({ imports: [locks], providers }).compile();
    expect(await module.get<Service>('service').work()).toBe(name);
    expect(backend.acquired('key')).toHaveLength(1);
  }
});

it('objects of useFactory are locked before other providers run onModuleInit, even in nested modules', async () => {
  const started: string[] = [];
  @Injectable()
  class Starter implements OnModuleInit {
    constructor(@Inject('factory') private readonly service: Service) {}
    async onModuleInit() {
      started.push(await this.service.work());
    }
  }
  const providers = [{ provide: 'factory', useFactory: () => new Service('early') }, Starter];
  const Below = moduleOf({ imports: [moduleOf({ imports: [moduleOf({ providers })] })] });
  await boot({ imports: [Below, withBackend().locks] });
  expect(started).toEqual(['early']);
});

it('providers without locked methods, and values that are no objects, are left alone', async () => {
  const app = await boot({
    imports: [withBackend().locks],
    providers: [
      { provide: 'null', useValue: null },
      { provide: 'text', useValue: 'text' },
      { provide: 'function', useValue: () => 1 },
      { provide: 'frozen', useValue: Object.freeze({ a: 1 }) },
      { provide: 'bare', useValue: Object.create(null) },
    ],
  });
  expect(app.get('frozen')).toEqual({ a: 1 });
});

it('the boot does not replace the locks that attachLocks has given', async () => {
  const mine: unknown[] = [];
  const mock = { run: async (key: unknown, body: any) => (mine.push(key), body({})) };
  const value = attachLocks(new Service('mocked'), mock);
  const { backend, locks } = withBackend();
  const app = await boot({ imports: [locks], providers: [{ provide: Service, useValue: value }] });
  expect(await app.get(Service).work()).toBe('mocked');
  expect(mine).toEqual(['key']);
  expect(backend.asked('key')).toHaveLength(0);
});

it('an object that two applications provide stays locked when the first of them closes', async () => {
  const value = new Service('shared');
  const [one, two] = [withBackend(), withBackend()];
  const first = await boot({ imports: [one.locks], providers: [{ provide: Service, useValue: value }] });
  const second = await boot({ imports: [two.locks], providers: [{ provide: Service, useValue: value }] });
  expect(await value.work()).toBe('shared');
  expect([one.backend.acquired('key').length, two.backend.acquired('key').length]).toEqual([1, 0]);
  await first.close();
  expect(await value.work()).toBe('shared');
  expect([one.backend.acquired('key').length, two.backend.acquired('key').length]).toEqual([1, 1]);
  await second.close();
  expect((await errorOf(value.work())).code).toBe('LOCK_NOT_READY');
});

it('attachLocks replaces the locks that Nest has given', async () => {
  const { backend, locks } = withBackend();
  const app = await boot({ imports: [locks], providers: [Service] });
  attachLocks(app.get(Service), { run: async (_key: unknown, body: any) => body({}) });
  expect(await app.get(Service).work()).toBe('service');
  expect(backend.asked('key')).toHaveLength(0);
});

it('instances of request-scoped classes are locked', async () => {
  @Injectable({ scope: Scope.REQUEST })
  class PerRequest extends Service {
    constructor(readonly locks: LockService) {
      super('per request');
    }
  }
  const app = await boot({ imports: [withBackend().locks], providers: [PerRequest] });
  expect(await (await app.resolve(PerRequest)).work()).toBe('per request');
});
