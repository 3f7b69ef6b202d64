import { Injectable } from '@nestjs/common';
import { DistributedLock, LockKeyError, LockService } from 'nestlock';
import { attachLocks } from 'nestlock/testing';
import { SpyBackend, errorOf, thrownBy } from './support';

interface Customer {
  id?: unknown;
}

/** A value object, as drivers return it for ids. */
class Uuid {
  constructor(private readonly hex: string) {}

  toString(): string {
    return this.hex;
  }
}

/** Calls a locked method with `args`, and returns the keys that the backend is asked for. */
async function keysOf(key: unknown, parameters: string, args: unknown[], fields: object = {}): Promise<string[]> {
  const backend = new SpyBackend();
  const Class = new Function(`return class Target { async m(${parameters}) {} }`)() as new () => { m: any };
  const descriptor = Object.getOwnPropertyDescriptor(Class.prototype, 'm')!;
  (DistributedLock as any)(key)(Class.prototype, 'm', descriptor);
  Object.defineProperty(Class.prototype, 'm', descriptor);
  const instance = attachLocks(Object.assign(new Class(), fields), new LockService({ backend, prefix: '' }));
  try {
    await instance.m(...args);
  } finally {
    asked = backend.claims.length;
  }
  return backend.claims.map((claim) => claim.key);
}

let asked = 0;

const order = { id: 7, customer: { id: 'c9' }, lines: [{ sku: 's1' }] };

it.each<[string, unknown, string, unknown[], string[]]>([
  ['a name', 'order:{id}', 'id', ['7'], ['order:7']],
  ['several names', '{a}-{b}:{a}', 'a, b', [1, 2], ['1-2:1']],
  ['a path', 'c:{order.customer.id}', 'order', [order], ['c:c9']],
  ['an index in a path', '{order.lines.0.sku}', 'order', [order], ['s1']],
  ['a position', 'c:{0.customer.id}:{1}', 'a, b', [order, 'x'], ['c:c9:x']],
  ['a position past the list', '{1}', '', ['a', 'b'], ['b']],
  ['spaces', '{ id }', 'id', ['7'], ['7']],
  ['no parts', 'all', '', [], ['all']],
  ['a number, a bigint, a boolean, zero', '{a}{b}{c}{d}', 'a, b, c, d', [1.5, 2n, false, 0], ['1.52false0']],
  ['a parameter behind a destructured one', '{b}', '{ a }, b', [{ a: 1 }, 'x'], ['x']],
  ['a rest parameter', '{ids.1}', 'a, ...ids', ['a', 'b', 'c'], ['c']],
  ['a parameter with a default that is given', '{a}', 'a = "x"', ['y'], ['y']],
  ['a parameter named req', '{req.id}', 'req', [{ id: 'mine' }], ['mine']],
  ['several templates', ['b:{id}', 'a:{id}', 'b:{id}'], 'id', ['1'], ['a:1', 'b:1']],
  ['an index in brackets', "{order.lines[0]['sku']}", 'order', [order], ['s1']],
  ['a property that is no name', '{data.@id}', 'data', [{ '@id': 'x' }], ['x']],
  ['optional chaining', 'c:{order?.customer?.id}', 'order', [order], ['c:c9']],
  ['a Date', 'd:{at}', 'at', [new Date(0)], ['d:1970-01-01T00:00:00.000Z']],
  ['an ObjectId', 'o:{id}', 'id', [new Uuid('507f1f77')], ['o:507f1f77']],
  ['a "#" before the value', 'ticket-#{id}', 'id', ['7'], ['ticket-#7']],
  ['the name of the parameter beside its value', '?id={id}', 'id', ['7'], ['?id=7']],
  ['what looks like a placeholder of others, but is none', 'issue#{id}:50%:a$', 'id', ['7'], ['issue#7:50%:a$']],
  ['a word after a colon that is also a parameter', 'sync:users', 'users', [[]], ['sync:users']],
  ['the text "null", which is a name', 'user:{name}', 'name', ['null'], ['user:null']],
  ['a function', (o: typeof order) => `f:${o.customer.id}`, 'order', [order], ['f:c9']],
  ['a function of all arguments', (...all: unknown[]) => all.join(), 'a', ['x', 'y'], ['x,y']],
  ['a function with several keys', (a: string, b: string) => [b, a], 'a, b', ['x', 'y'], ['x', 'y']],
])('a key is filled in: %s', async (_, key, parameters, args, expected) => {
  expect(await keysOf(key, parameters, args)).toEqual(expected);
});

it('a key function is called with the instance as this', async () => {
  const key = function (this: { tenant: string }, id: string) {
    return `${this.tenant}:${id}`;
  };
  expect(await keysOf(key, 'id', ['7'], { tenant: 't' })).toEqual(['t:7']);
});

describe('no claim is sent if a key has no usable value:', () => {
  it.each<[string, unknown]>([
    ['undefined', undefined],
    ['null', null],
    ['""', ''],
    ['an object', {}],
    ['an array of 1', ['a']],
    ['an instance of Uuid', new Uuid('Order')], // rejected, because its string form "Order" looks like a class name
    ['an instance of Date', new Date(NaN)],
    ['NaN', NaN],
    ['Infinity', Infinity],
    ['a function', () => 1],
    ['Symbol(s)', Symbol('s')],
  ])('%s', async (shown, value) => {
    const error = await errorOf(keysOf('k:{customer.id}', 'customer', [{ id: value } satisfies Customer]));
    expect(error).toBeInstanceOf(LockKeyError);
    expect(error.message).toContain(
      'Expected {customer.id} in the lock key of Target.m to be a non-empty string, a number or a boolean, got ',
    );
    expect(error.message).toContain(shown === 'a function' ? 'function' : shown);
    expect(asked).toBe(0);
  });

  it.each<[string, unknown, unknown[]]>([
    ['a missing argument', '{a}', []],
    ['a path through undefined', '{a.b.c}', [{}]],
    ['a path through a number', '{a.b.c}', [5]],
    ['a default that the caller left out', '{a}', [undefined]],
    ['a function that returns undefined', () => undefined, []],
    ['a function that returns ""', () => '', []],
    ['a function that returns a number', () => 7, []],
    ['a function that returns no keys', () => [], []],
    ['a function that returns a list with a hole', () => ['a', undefined], []],
    ['a function that returns a promise', async () => 'k', []],
    ['a very long key', '{a}', ['x'.repeat(2_000)]],
    ['an object with a text that is no id', '{a}', [new Uuid('Order 7 (paid)')]],
    ['an array of bytes', '{a}', [Buffer.from('a')]],
    ['a function that writes undefined', (a: unknown) => `order:${String(a)}`, [undefined]],
    ['a function that writes an object', (a: unknown) => `order:${String(a)}`, [{}]],
  ])('%s', async (_, key, args) => {
    expect(await errorOf(keysOf(key, 'a', args))).toBeInstanceOf(LockKeyError);
    expect(asked).toBe(0);
  });

  it.each<[unknown, string]>([
    [undefined, 'If the parameter has a default value'],
    [{}, 'Make sure that it is set'],
    [{ id: '' }, 'Make sure that it is set'],
    [{ id: null }, "give it a name in a key function: (id) => `folder:${id ?? 'root'}`"],
    [{ id: {} }, 'Name one of its properties'],
  ])('the advice for the argument %j is: %s', async (argument, advice) => {
    expect((await errorOf(keysOf('{a.id}', 'a', [argument]))).message).toContain(advice);
  });

  it('a key function that throws, whose error is passed on', async () => {
    const error = new TypeError('mine');
    const thrown = await errorOf(
      keysOf(
        () => {
          throw error;
        },
        '',
        [],
      ),
    );
    expect(thrown).toBe(error);
    expect(asked).toBe(0);
  });
});

describe('parameter names in a key', () => {
  it.each<[string, string, string]>([
    ['{orderId}', 'id', 'uses "orderId", which is not a parameter of the method. Its parameters: id.'],
    ['{id}', '', 'It has no named parameters.'],
    ['{a}', '{ a }', 'use its position instead: {0}, or {0.customer.id}'],
    ['{id}', 'e', 'renamed by a minifier'],
    ['order:{id', 'id', 'has a "{" without a "}".'],
    ['order:id}', 'id', 'has a "}" without a "{".'],
    ['{id}}', 'id', 'has a "}" without a "{".'],
    ['{}', 'id', 'has the placeholder {}, which is not a property path, as in {order.id}.'],
    ['{id.}', 'id', 'which is not a property path'],
    ['{id..x}', 'id', 'which is not a property path'],
    ['{id ?? 0}', 'id', 'For anything else, use a function as the key.'],
    ['{-1}', 'id', 'uses "-1"'],
    ['{constructor}', 'id', 'uses "constructor"'],
  ])('are checked when the class is defined: %s of m(%s)', (key, parameters, message) => {
    const Class = new Function(`return class Target { async m(${parameters}) {} }`)() as new () => object;
    const error = thrownBy(() => (DistributedLock as any)(key)(Class.prototype, 'm'));
    expect(error).toBeInstanceOf(LockKeyError);
    expect(error.message).toContain(`The lock key "${key}" of Target.m`);
    expect(error.message).toContain(message);
  });

  it('are read through other decorators that replace the method by a function or a proxy', async () => {
    const Wrap: MethodDecorator = (_target, _property, descriptor: any) => {
      const inner = descriptor.value as () => unknown;
      descriptor.value = function (this: unknown, ...args: unknown[]) {
        return Reflect.apply(inner, this, args);
      };
    };
    const Hide: MethodDecorator = (_target, _property, descriptor: any) => {
      descriptor.value = new Proxy(descriptor.value as () => unknown, {});
    };
    @Injectable()
    class Works {
      @DistributedLock('{id}')
      @Wrap
      async m(_: string, id: string) {
        return id;
      }

      @DistributedLock('{id}')
      @Hide
      async n(id: string) {
        return id;
      }
    }
    const backend = new SpyBackend();
    const works = attachLocks(new Works(), new LockService({ backend, prefix: '' }));
    expect([await works.m('x', 'a'), await works.n('b')]).toEqual(['a', 'b']);
    expect(backend.claims.map((claim) => claim.key)).toEqual(['a', 'b']);
  });

  it('are refused with a hint if they cannot be read', () => {
    const descriptor = { value: Math.max.bind(null), writable: true, configurable: true };
    const error = thrownBy(() => (DistributedLock as any)('{id}')({}, 'm', descriptor));
    expect(error.message).toContain("the method's parameter names are not available here: use its position");
  });

  it('are read through another lock', () => {
    class Target {
      @DistributedLock('{b}')
      @DistributedLock('{a}')
      async m(a: string, b: string) {
        return a + b;
      }
    }
    expect(Target.name).toBe('Target');
  });
});

it.each([
  ['order:${id}', '${id}'],
  ['order:#{id}', '#{id}'],
  ['order/:id', ':id'],
  ['order::id', ':id'],
  ['order:id', ':id'],
  ['order:%s', '%s'],
  ['order:<id>', '<id'],
  ['order:[id]', '[id'],
  ['order:$id', '$id'],
  ['order:@id', '@id'],
  ['order:%(id)s', '(id'],
  ['order:$1', '$1'],
  ['order:%1$s', '%1$s'],
  ['order:?', '?'],
  ['order:{{id}}', '{{id}}'],
  ['{{ id }}', '{{ id }}'],
])(
  'a placeholder as others write it is refused when the class is defined, with the right one: %s',
  async (key, text) => {
    const error = await errorOf(keysOf(key, 'id', ['7']));
    expect(error).toBeInstanceOf(LockKeyError);
    expect(error.message).toContain(
      `contains "${text}", which is not replaced. For the value of a parameter, write {id}.`,
    );
  },
);

it.each([
  ['{user.id}', '{req.user.…}'],
  ['{params.id}', '{req.params.…}'],
  ['{request.id}', '{req.…}'],
])('a placeholder for the request must begin with "req": %s', async (key, right) => {
  expect((await errorOf(keysOf(key, 'id', ['7']))).message).toContain(`For the current request, write ${right}.`);
});
