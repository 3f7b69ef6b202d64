// After `shutdownTimeout`, Nest may still wait for a request or job, and closes the service only afterwards.
import type { Lock } from '../../lib/core/lock';
import { LockService } from '../../lib/core/lock-service';
import { FakeClock } from '../../lib/testing/fake-clock';
import { ScriptedBackend } from './scripted-backend';
import { begin, track, TTL, withMemory } from './support';

function twoInstances() {
  const { clock, backend, locks } = withMemory();
  const other = new LockService({ backend, waitTimeout: Infinity });
  return { clock, backend, locks, waitElsewhere: () => track(other.run('k', () => undefined)) };
}

test.each([
  ['one key', 'k', {}],
  ['several keys', ['a', 'k'], {}],
  ['a read lock', 'k', { mode: 'shared' }],
] as const)('a critical section with %s excludes others until it ends, and then rejects', async (_, key, options) => {
  const { clock, locks, waitElsewhere } = twoInstances();
  const section = begin(locks, key, options);
  await clock.advance(0);
  const next = waitElsewhere();

  locks.drain();
  await clock.advance(5 * TTL);
  expect([section.lock.signal.aborted, section.lock.held, next.state]).toEqual([true, false, 'pending']);

  section.finish('late');
  await clock.advance(0);
  expect(section.error).toMatchObject({ reason: 'shutdown', result: 'late' });
  expect(next.state).toBe('fulfilled');
});

test.each<[string, (locks: LockService) => Promise<Lock>]>([
  ['acquire', (locks) => locks.acquire('k')],
  ['resume', async (locks) => locks.resume(await locks.detach(await locks.acquire('k'), { ttl: TTL }))],
])('a handle from %s excludes others until its release', async (_, acquire) => {
  const { clock, locks, waitElsewhere } = twoInstances();
  const lock = await acquire(locks);
  const next = waitElsewhere();

  locks.drain();
  await clock.advance(5 * TTL);
  expect([lock.signal.aborted, next.state]).toEqual([true, 'pending']);

  await lock.release();
  await clock.advance(0);
  expect(next.state).toBe('fulfilled');
});

test('a ticket stays valid if detach() rejects after shutdownTimeout', async () => {
  const { clock, backend, locks } = twoInstances();
  const ticket = await locks.detach(await locks.acquire('k'), { ttl: TTL });
  const lock = await locks.resume(ticket);
  locks.drain();
  await clock.advance(3 * TTL);

  await expect(locks.detach(lock, { ttl: TTL })).rejects.toMatchObject({ reason: 'shutdown' });
  const retry = await new LockService({ backend }).resume(ticket);
  await clock.advance(3 * TTL);
  expect(retry.held).toBe(true);
});

test('maxHold stops the renewals', async () => {
  const { clock, backend, locks, waitElsewhere } = twoInstances();
  begin(locks, 'k', { maxHold: 3 * TTL });
  await clock.advance(0);
  const next = waitElsewhere();

  locks.drain();
  await clock.advance(3 * TTL);
  expect(next.state).toBe('pending');

  const renew = jest.spyOn(backend, 'renew');
  await clock.advance(TTL);
  expect(renew).not.toHaveBeenCalled();
  expect(next.state).toBe('fulfilled');
});

test('close() stops the renewals, and leaves the lease to expire', async () => {
  const { clock, locks, waitElsewhere } = twoInstances();
  begin(locks, 'k');
  await clock.advance(0);
  const next = waitElsewhere();
  locks.drain();
  await clock.advance(3 * TTL);

  const closed = track(locks.close());
  await clock.advance(1_000);
  expect([closed.state, next.state]).toEqual(['fulfilled', 'pending']);
  await clock.advance(TTL);
  expect(next.state).toBe('fulfilled');
});

test('a transaction is not renewed', async () => {
  const clock = new FakeClock();
  const backend = new ScriptedBackend(clock).grantAll();
  backend.transactional = true;
  const locks = new LockService({ backend, shutdownTimeout: '1s', warn: () => undefined });
  const section = begin(locks, 'k');
  await clock.advance(0);

  locks.drain();
  await clock.advance(3 * TTL);
  expect([section.isRunning, backend.renewals]).toEqual([true, []]);
});
