import { LockKeyError } from '../../lib/core/errors';
import { withMemory } from './support';

/** Keys that result from interpolating a missing or non-string value, or from an unresolved placeholder. */
const MISTAKES = [
  ...[
    'basket:undefined',
    'basket/undefined/items',
    'undefined',
    'basket:null',
    'basket: null',
    'basket: undefined :items',
    'basket:the null hypothesis:undefined',
    'basket:NaN',
    'basket:Invalid Date',
    'basket-undefined',
    'basket_undefined',
  ],
  ...['basket:[object Object]', '[object Promise]', 'basket:{id}', 'basket:{dto.itemId}', 'basket:{user_id}'],
];

test.each(MISTAKES)('no call locks %p, which all callers would share', async (key) => {
  const { locks } = withMemory();
  const calls = [
    () => locks.run(key, () => 1),
    () => locks.run(['a', key], () => 1),
    () => locks.tryRun(key, () => 1),
    () => locks.acquire(key),
    () => locks.tryAcquire(key),
    async () => locks.lead(key, () => 1),
  ];
  for (const call of calls) {
    const error = (await call().catch((reason: unknown) => reason)) as LockKeyError;
    expect(error).toBeInstanceOf(LockKeyError);
    expect(error.message).toMatch(/got one with "(undefined|null|NaN|Invalid Date|\[object \w+\]|\{[\w.]+\})", /);
    expect(error.message).not.toContain('basket');
  }
});

test.each([
  ...[
    'why-is-x-undefined',
    'undefined-behaviour',
    'article:undefined-behaviour',
    'nullable',
    'note:The null hypothesis.md',
    'search:null modem cable',
    'search:why is x undefined',
    'search:NaN boxing',
    'ticket:fix Invalid Date in reports',
    'Null',
    'mail:null@example.org',
  ],
  ...[
    '{user1000}.following',
    '{basket}:7',
    'basket:{a1b2}',
    'basket:{covid}',
    'array:[1]',
    'basket:dGVzdA==',
    'page:/',
    'hash:$2b$10$Ab',
  ],
  ...['basket:7\n', ' basket', 'basket:', 'basket:$ID'],
])('%p is a key like any other', async (key) => {
  await expect(withMemory().locks.run(key, (lock) => lock.keys)).resolves.toEqual([key]);
});

test('inspect, free and forget accept a key that no call can lock', async () => {
  const { locks } = withMemory();
  await expect(locks.inspect('basket:undefined')).resolves.toEqual({ holders: [], waiters: 0 });
  await expect(locks.free('basket:undefined')).resolves.toBe(false);
  await expect(locks.forget('basket:undefined')).resolves.toBe(false);
});

test('a prefix has no user input, so a missing value in a phrase is rejected', () => {
  expect(() => withMemory({ prefix: 'shop undefined:' })).toThrow('Is an environment variable unset?');
});

test('a segment of several missing values is not a phrase', async () => {
  await expect(withMemory().locks.run('user:undefined undefined', () => 1)).rejects.toThrow(LockKeyError);
});
