import type { LockBackend, LockState } from '../../lib/core/backend';
import { sleep } from '../../lib/core/runtime/clock';
import { LockTimeoutError } from '../../lib/core/errors';
import { begin, track, withMemory } from './support';

/** Creates a service with the memory backend and a spy on the backend's `inspect()`, optionally with a mock implementation. */
function withInspect(inspect?: () => Promise<LockState>) {
  const service = withMemory();
  const asked = jest.spyOn(service.backend as Required<LockBackend>, 'inspect');
  if (inspect) asked.mockImplementation(inspect);
  return { ...service, asked };
}

const errorOf = async (promise: Promise<unknown>): Promise<LockTimeoutError> => {
  const error: unknown = await promise.catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(LockTimeoutError);
  return error as LockTimeoutError;
};

test.each(['run', 'acquire'] as const)(
  'a LockTimeoutError of %s names the holder, but not in its message',
  async (call) => {
    const { locks } = withInspect();
    begin(locks, 'k', { label: 'pod-2/Report.send' });
    const error = await errorOf(
      call === 'run' ? locks.run('k', () => 1, { waitTimeout: 0 }) : locks.acquire('k', { waitTimeout: 0 }),
    );
    expect(error.holder).toBe('pod-2/Report.send');
    expect(`${error.message}${error.stack}`).not.toContain('pod-2');
  },
);

test('callers who time out together ask the store once, and those who see no error never', async () => {
  const { locks, asked, clock } = withInspect();
  const holder = { label: 'me', mode: 'exclusive', fencingToken: undefined, remainingTime: 1 } as const;
  asked.mockImplementation(() => sleep(clock, 5).then(() => ({ holders: [holder], waiters: 0 })));
  begin(locks, 'k');
  const calls = Array.from({ length: 9 }, () => errorOf(locks.run('k', () => 1, { waitTimeout: 0 })));
  await clock.advance(5);
  const errors = await Promise.all(calls);
  expect(new Set(errors.map(({ holder }) => holder))).toEqual(new Set(['me']));
  expect(asked).toHaveBeenCalledTimes(1);
  await expect(locks.tryAcquire('k')).resolves.toBeNull();
  await expect(locks.tryRun('k', () => 1)).resolves.toEqual({ ran: false });
  expect(asked).toHaveBeenCalledTimes(1);
});

test('a store that does not say who holds the lock delays the error for 200 ms at most', async () => {
  const { locks, clock } = withInspect(() => new Promise(() => undefined));
  begin(locks, 'k');
  const failing = track(errorOf(locks.run('k', () => 1, { waitTimeout: 0 })));
  await clock.advance(199);
  expect(failing.state).toBe('pending');
  await clock.advance(1);
  expect(failing.state).toBe('fulfilled');
  expect((failing.value as LockTimeoutError).holder).toBeUndefined();
});

test('a store that fails meanwhile does not replace the error', async () => {
  const { locks } = withInspect(() => Promise.reject(new Error('down')));
  begin(locks, 'k');
  expect((await errorOf(locks.run('k', () => 1, { waitTimeout: 0 }))).holder).toBeUndefined();
});
