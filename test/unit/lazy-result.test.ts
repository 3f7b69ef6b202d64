// Tests that a critical section fails if its result would do its work only after the release.
import { BehaviorSubject, connectable, defer, of, Subject } from 'rxjs';
import { LockConfigError } from '../../lib/core/errors';
import type { LockService } from '../../lib/core/lock-service';
import { withMemory } from './support';

type Work = () => unknown;

/** Each function runs the work under the lock `k`, and resolves with its result. */
const CALLS: Record<string, (locks: LockService, work: Work) => Promise<unknown>> = {
  run: (locks, work) => locks.run('k', work),
  async tryRun(locks, work) {
    const outcome = await locks.tryRun('k', work);
    return outcome.ran ? outcome.result : undefined;
  },
  async once(locks, work) {
    const outcome = await locks.once('k', work, { remember: '1h' });
    return outcome.result;
  },
};

function* rows(): Generator<number> {
  yield 1;
}

async function* asyncRows(): AsyncGenerator<number> {
  yield 1;
}

const LAZY: [string, Work, RegExp][] = [
  ['an Observable', () => defer(() => of(1)), /returned an Observable, .* lastValueFrom/],
  ['a promise of an Observable', async () => of(1), /returned an Observable/],
  ['a generator', rows, /returned a generator, .* Consume it inside the function/],
  ['an async generator', asyncRows, /returned a generator/],
];

const EAGER: [string, unknown][] = [
  ['a Subject', new Subject()],
  ['a BehaviorSubject', new BehaviorSubject(1)],
  ['a connectable Observable, as from ClientProxy.emit()', connectable(of(1))],
  ['a client with a method "subscribe"', { subscribe() {} }],
  ['a row with the columns "subscribe" and "pipe"', { subscribe: true, pipe: 'a' }],
  ['an iterator over an array', [1].values()],
  ['null', null],
];

describe.each(Object.entries(CALLS))('%s', (_, call) => {
  it.each(LAZY)('rejects %s, and releases the lock', async (_, work, message) => {
    const { locks } = withMemory();

    const running = call(locks, work);
    await expect(running).rejects.toThrow(LockConfigError);
    await expect(running).rejects.toThrow(message);
    expect(await locks.tryRun('k', () => undefined)).toMatchObject({ ran: true });
  });

  it.each(EAGER)('returns %s', async (_, result) => {
    const { locks } = withMemory();

    expect(await call(locks, () => result)).toBe(result);
  });
});

it.each(LAZY)('once does not record work that has returned %s', async (_, work) => {
  const { locks } = withMemory();
  await expect(locks.once('k', work, { remember: '1h' })).rejects.toThrow(LockConfigError);

  expect(await locks.once('k', () => 'done', { remember: '1h' })).toMatchObject({ ran: true, result: 'done' });
});
