import { Injectable, NotFoundException, SetMetadata } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { Timeout } from '@nestjs/schedule';
import { DistributedLock, Leader, LockConfigError } from 'nestlock';
import { POSITIONS, arrange, boot, errorOf, thrownBy, until, withBackend } from './support';

const Tag = Reflector.createDecorator<string>();

/** Sets an own property on the method's function. */
const Mark: MethodDecorator = (_target, _property, descriptor) => {
  Object.assign(descriptor.value as object, { mark: 'own property' });
};

function serviceAt(position: (typeof POSITIONS)[number]) {
  const [upper, lower] = arrange(
    position,
    DistributedLock('key:{first}', { waitTimeout: 0 }),
    SetMetadata('plain', 1),
    Tag('tagged'),
    Mark,
  );

  @Injectable()
  class Service {
    @upper
    @lower
    async work(first: unknown, ...others: unknown[]): Promise<unknown> {
      if (first === 'fail') throw others[0];
      return { self: this, given: [first, ...others] };
    }
  }
  return Service;
}

describe.each(POSITIONS)('a locked method, with the lock decorator %s', (position) => {
  const Service = serviceAt(position);

  it('keeps its name, length, properties and metadata', () => {
    const method = Service.prototype.work;
    expect(method.name).toBe('work');
    expect(method).toHaveLength(1);
    expect((method as unknown as { mark: string }).mark).toBe('own property');
    expect(Reflect.getMetadata('plain', method)).toBe(1);
    expect(new Reflector().get(Tag, method)).toBe('tagged');
    expect(Reflect.getMetadata('design:paramtypes', Service.prototype, 'work')).toEqual([Object, Array]);
    expect(Object.getOwnPropertyDescriptor(Service.prototype, 'work')).toMatchObject({
      enumerable: false,
      writable: true,
      configurable: true,
    });
  });

  it('gets its this and its arguments unchanged, and returns its result unchanged', async () => {
    const service = (await boot({ imports: [withBackend().locks], providers: [Service] })).get(Service);
    const given = ['a', {}, undefined];
    const answer = (await service.work(given[0], ...given.slice(1))) as { self: unknown; given: unknown[] };
    expect(answer.self).toBe(service);
    expect(answer.given).toHaveLength(3);
    expect(answer.given[1]).toBe(given[1]);
    expect(Object.keys(service)).toEqual([]);
    expect(Object.getOwnPropertySymbols(service)).toEqual([]);
  });

  it.each([new NotFoundException(), new Error('mine'), 'a string', undefined, null])(
    'throws %p unchanged',
    async (error) => {
      const service = (await boot({ imports: [withBackend().locks], providers: [Service] })).get(Service);
      expect(await errorOf(service.work('fail', error))).toBe(error);
    },
  );
});

it('locked methods work on frozen instances', async () => {
  @Injectable()
  class Frozen {
    @DistributedLock('frozen')
    async work() {
      return 'done';
    }
  }
  const app = await boot({
    imports: [withBackend().locks],
    providers: [{ provide: Frozen, useFactory: () => Object.freeze(new Frozen()) }],
  });
  expect(await app.get(Frozen).work()).toBe('done');
});

describe('@DistributedLock refuses, when the class is defined:', () => {
  const define = (property: string, descriptor: PropertyDescriptor, type?: unknown) => () => {
    class Target {}
    Object.defineProperty(Target.prototype, property, descriptor);
    if (type) Reflect.defineMetadata('design:returntype', type, Target.prototype, property);
    (DistributedLock('k') as any)(Target.prototype, property, descriptor);
  };
  const method = { value() {}, configurable: true };

  it.each<[string, () => void, string]>([
    [
      'an accessor',
      define('m', { get: () => 1, configurable: true }),
      'Target.m is an accessor; @DistributedLock is for methods.',
    ],
    ['a value', define('m', { value: 7, configurable: true }), 'Target.m is 7; @DistributedLock is for methods.'],
    [
      'a method that returns a string',
      define('m', method, String),
      'Target.m must return a promise or an Observable to be locked. Make it async.',
    ],
    ['a method that returns a number', define('m', method, Number), 'Make it async.'],
    ['a method that returns a boolean', define('m', method, Boolean), 'Make it async.'],
    ['a method that returns an array', define('m', method, Array), 'Make it async.'],
    ['a generator', define('m', { *value() {}, configurable: true }), 'Target.m is a generator'],
    ['an async generator', define('m', { async *value() {}, configurable: true }), 'Target.m is a generator'],
    [
      'a static method',
      () => {
        class Target {
          static m() {}
        }
        (DistributedLock('k') as any)(Target, 'm', Object.getOwnPropertyDescriptor(Target, 'm'));
      },
      'Target.m is static; @DistributedLock is for instance methods.',
    ],
    [
      'a property',
      () => (DistributedLock('k') as any)(class Target {}.prototype, 'p'),
      'Target.p is a property; @DistributedLock is for methods.',
    ],
    [
      'a class',
      () => (DistributedLock('k') as any)(class Target {}),
      '@DistributedLock is for methods, but was applied to Target',
    ],
    [
      'a parameter',
      () => (DistributedLock('k') as any)(class Target {}.prototype, 'm', 0),
      '@DistributedLock is for methods, but was applied to Target or a parameter of its methods.',
    ],
    [
      'a method without parentheses',
      () => (DistributedLock as any)(class Target {}.prototype, 'm', method),
      "@DistributedLock needs a key: @DistributedLock('report').",
    ],
    [
      'the same lock twice',
      () => {
        class Target {
          @DistributedLock('k')
          @DistributedLock('k')
          async m() {}
        }
        return Target;
      },
      'Target.m has two locks with the same key, and would wait for itself. Remove one.',
    ],
    ['a class without parentheses', () => (DistributedLock as any)(class Target {}), '@DistributedLock needs a key'],
    ['the same of @Leader', () => (Leader as any)(class Target {}.prototype, 'm', method), '@Leader needs a key'],
    [
      'use as a standard decorator',
      () => (DistributedLock('k') as any)(() => {}, { kind: 'method', name: 'm' }),
      '"experimentalDecorators"',
    ],
  ])('%s', (_, act, message) => {
    const error = thrownBy(act);
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain(message);
  });
});

describe('@DistributedLock checks its arguments when the class is defined:', () => {
  it.each<[string, unknown[], string]>([
    [
      'ttl',
      ['k', { ttl: '5 parsecs' }],
      'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got "5 parsecs"',
    ],
    [
      'waitTimeout',
      ['k', { waitTimeout: -1 }],
      'Expected "waitTimeout" to be a duration of at least 0 ms, such as "30s" or "5m", got -1',
    ],
    ['onBusy', ['k', { onBusy: 'retry' }], 'Expected "onBusy" to be "throw", "skip" or a function, got "retry"'],
    ['a class as onBusy', ['k', { onBusy: TypeError }], 'a function that throws: () => { throw new TypeError() }'],
    ['returns', ['k', { returns: 'value' }], 'Expected "returns" to be "promise" or "observable", got "value"'],
    ['instance', ['k', { instance: '' }], 'Expected "instance" to be a non-empty string, got ""'],
    ['an unknown option', ['k', { timeout: 1 }], 'Unknown option "timeout" of @DistributedLock.'],
    ['a misspelt option', ['k', { waitTimeOut: 1 }], 'Did you mean "waitTimeout"?'],
    ['signal', ['k', { signal: AbortSignal.abort() }], 'Unknown option "signal" of @DistributedLock.'],
    ['a number as options', ['k', 5], 'Expected the options of @DistributedLock to be an object, got 5.'],
    ['an object with a key, and options', [{ key: 'k' }, {}], 'got an object and options'],
    ['no key', [{}], 'got undefined'],
    ['no arguments', [], 'got undefined'],
    ['an Observable of an async method', ['k', { returns: 'observable' }], 'is async, so it returns a promise'],
    ['an empty key', [''], 'is empty'],
    ['no keys', [[]], 'to be a string or a non-empty array of strings, got []'],
    ['a number as key', [7], 'to be a string, strings or a function, got 7'],
    [
      'minHold',
      ['k', { minHold: '5s', maxHold: '1s' }],
      'Expected "minHold" to be at most "maxHold" (1000 ms), got "5s"',
    ],
  ])('%s', (_, args, message) => {
    const error = thrownBy(() => {
      class Target {
        @((DistributedLock as any)(...args))
        async m() {}
      }
      return Target;
    });
    expect(error.message).toContain(message);
    expect(error.code).toMatch(/LOCK_(CONFIG|KEY)/);
  });
});

describe.each([
  ['a method', () => undefined],
  ['a scheduled job', Timeout(2 ** 31 - 1)],
])('%s with several lock decorators', (_, kind) => {
  it('does not start if an outer lock is lost while it waits for an inner lock', async () => {
    const body = jest.fn();
    @Injectable()
    class Transfers {
      @kind
      @DistributedLock('a')
      @DistributedLock('b')
      @DistributedLock('c', { waitTimeout: '1m' })
      async transfer() {
        body();
      }
    }
    const { backend, locks } = withBackend();
    const transfers = (await boot({ imports: [locks], providers: [Transfers] })).get(Transfers);
    const release = await backend.holdElsewhere('c');
    const failure = errorOf(transfers.transfer());
    await until(() => backend.asked('c').length > 0);
    backend.lose('a');
    await release();
    expect([await failure, body.mock.calls]).toEqual([expect.objectContaining({ code: 'LOCK_LOST', key: 'a' }), []]);
    await transfers.transfer();
    expect(body).toHaveBeenCalledTimes(1);
  });
});
