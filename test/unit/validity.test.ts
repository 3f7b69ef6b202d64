import { inspect } from 'node:util';
import { type Grant, type Loss, provableUntil } from '../../lib/core/backend';
import { OwnClaim } from '../../lib/core/claim';
import { LockLostError } from '../../lib/core/errors';
import { defaultsOf } from '../../lib/core/input/checks';
import { Lease, type LeaseOwner } from '../../lib/core/holding/lease';
import { SERVICE_OPTIONS, resolveCall } from '../../lib/core/input/options';
import { FakeClock } from '../../lib/testing/fake-clock';
import { TTL, begin, track, validity, withMemory, withScript } from './support';

test('a lease is valid for its ttl less 1 % and 2 ms', () => {
  expect(provableUntil(500, 1_000)).toBe(500 + 1_000 - 10 - 2);
});

test('a lock of the memory backend is valid for its ttl less the margin', async () => {
  const { locks } = withMemory({ ttl: 1_000 });
  const lock = await locks.acquire('k');
  expect(lock.remainingTime()).toBe(988);
});

test('the deadline counts from the sending of the claim, however late the answer', async () => {
  const { clock, backend, locks } = withScript();
  const section = begin(locks, 'k');
  await clock.advance(5_000);
  backend.lastClaim.grant();
  await clock.advance(0);
  expect(section.lock.remainingTime()).toBe(validity() - 5_000);
});

test('a renewed deadline counts from the sending of the renewal, however late the answer', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const section = begin(locks, 'k');
  await clock.advance(TTL / 3);
  expect(backend.renewals).toHaveLength(1);
  await clock.advance(7_000);
  backend.renewals[0]!.confirm();
  await clock.advance(0);
  expect(section.lock.remainingTime()).toBe(validity() - 7_000);
});

test('a lock expires while its renewal hangs, and a late answer does not bring it back', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const section = begin(locks, 'k');
  await clock.advance(TTL / 3);
  const { signal } = section.lock;
  let aborts = 0;
  signal.addEventListener('abort', () => aborts++);

  await clock.advance(validity() - TTL / 3 - 1);
  expect(section.lock.held).toBe(true);
  expect(signal.aborted).toBe(false);
  await clock.advance(1);
  expect(signal.aborted).toBe(true);
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'expired', key: 'k' });

  backend.renewals[0]!.answerWith(clock.now() + TTL);
  await clock.advance(10);
  expect(section.lock.held).toBe(false);
  expect(section.lock.remainingTime()).toBe(0);
  expect(() => section.lock.assertHeld()).toThrow(LockLostError);
  expect(aborts).toBe(1);
  await clock.advance(3 * TTL);
  expect(backend.renewals).toHaveLength(1);
});

test('a renewal that is answered after the deadline does not bring the lock back, before any timer fires', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const section = begin(locks, 'k');
  await clock.advance(TTL / 3);
  clock.stall(TTL);
  backend.renewals[0]!.answerWith(clock.now() + TTL);
  await clock.advance(0);
  expect(section.lock.held).toBe(false);
});

test('a renewal with an earlier deadline does not shorten the lease', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const section = begin(locks, 'k');
  await clock.advance(TTL / 3);
  const before = section.lock.remainingTime();
  backend.renewals[0]!.answerWith(clock.now() + 1);
  await clock.advance(0);
  expect(section.lock.remainingTime()).toBe(before);
});

describe('after the event loop was blocked, before any timer fires', () => {
  async function stalled(ms: number) {
    const { clock, locks } = withMemory();
    const lock = await locks.acquire('k');
    clock.stall(ms);
    return lock;
  }

  test('held is exact', async () => {
    expect((await stalled(validity() - 1)).held).toBe(true);
    expect((await stalled(validity())).held).toBe(false);
  });

  test('assertHeld is exact', async () => {
    const inTime = await stalled(validity() - 1);
    expect(() => inTime.assertHeld()).not.toThrow();
    const late = await stalled(validity());
    expect(() => late.assertHeld()).toThrow(LockLostError);
  });

  test('remainingTime is exact', async () => {
    expect((await stalled(validity() - 1)).remainingTime()).toBe(1);
    expect((await stalled(validity() + 5)).remainingTime()).toBe(0);
  });

  test('the signal has aborted when it is first read', async () => {
    const { signal } = await stalled(validity());
    expect(signal.aborted).toBe(true);
    expect(signal.reason).toBeInstanceOf(LockLostError);
  });

  test('a signal that was read before has aborted when it is read again', async () => {
    const { clock, locks } = withMemory();
    const lock = await locks.acquire('k');
    const { signal } = lock;
    clock.stall(validity());
    expect(lock.signal).toBe(signal);
    expect(signal.aborted).toBe(true);
  });

  test('run rejects with LockLostError if the section ends after the deadline', async () => {
    const { clock, locks } = withMemory();
    const section = begin(locks, 'k');
    await clock.advance(0);
    clock.stall(TTL);
    section.finish('done');
    await clock.advance(0);
    expect(section.error).toMatchObject({ code: 'LOCK_LOST', reason: 'expired', result: 'done' });
  });
});

describe('a loss that the backend reports by itself', () => {
  test.each(['session', 'stolen'] as const)('ends the lock at once: %s', async (reason) => {
    const { clock, backend, locks } = withScript();
    backend.grantAll();
    const section = begin(locks, 'k');
    await clock.advance(0);
    const { signal } = section.lock;
    const cause = new Error('gone');
    backend.lastGrant.lose({ reason, cause });
    expect(signal.aborted).toBe(true);
    expect(signal.reason).toMatchObject({ reason, cause });
    expect(section.lock.held).toBe(false);
  });

  test('rejects the call before the body runs if it is reported with the grant', async () => {
    const { clock, backend, locks, warnings } = withScript();
    backend.onRelease = () => Promise.reject(new Error('gone'));
    backend.onAcquire = (claim) => claim.grant({ lost: AbortSignal.abort(new Error('gone')) });
    const section = begin(locks, 'k');
    await clock.advance(0);
    expect(section.body.lock === undefined).toBe(true);
    expect(section.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', cause: new Error('gone') });
    expect(backend.lastGrant.outcomes).toHaveLength(1);
    expect(warnings).toEqual([]);
    await clock.advance(TTL);
    expect(clock.pending).toBe(0);
  });

  test('is ignored after the release', async () => {
    const { backend, locks, warnings } = withScript();
    backend.grantAll();
    const lock = await locks.acquire('k');
    const { signal } = lock;
    await lock.release();
    backend.lastGrant.lose({ reason: 'session' });
    expect(signal.aborted).toBe(false);
    expect(() => lock.assertHeld()).toThrow(expect.objectContaining({ reason: 'released' }));
    expect(warnings).toEqual([]);
  });

  test('is ignored after the lease has ended', () => {
    const whenLost = jest.fn();
    let tell!: (loss: Loss) => void;
    const grant = {
      fence: 1n,
      fences: 1,
      validUntil: TTL,
      whenLost: (listener: typeof tell) => void (tell = listener),
    };
    const options = resolveCall('run', {}, defaultsOf(SERVICE_OPTIONS));
    const owner = { onLoss: whenLost } as Partial<LeaseOwner> as LeaseOwner;
    const lease = new Lease(new OwnClaim('k', options), grant as unknown as Grant, owner, new FakeClock());
    lease.end();
    tell({ reason: 'session' });
    expect(whenLost).not.toHaveBeenCalled();
  });

  test('does not change the reason if the lock had already expired', async () => {
    const { clock, backend, locks, warnings } = withScript();
    backend.grantAll();
    const lock = await locks.acquire('k');
    clock.stall(TTL);
    expect(lock.held).toBe(false);
    backend.lastGrant.lose({ reason: 'session' });
    expect(() => lock.assertHeld()).toThrow(expect.objectContaining({ reason: 'expired' }));
    expect(warnings).toHaveLength(1);
  });
});

test.each(['run', 'acquire', 'tryAcquire'] as const)(
  '%s rejects if its grant arrives after the deadline',
  async (call) => {
    const { clock, backend, locks, warnings } = withScript();
    let ran = false;
    const result = track(call === 'run' ? locks.run('k', () => void (ran = true)) : locks[call]('k'));
    await clock.advance(TTL);
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(result.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k' });
    expect([ran, warnings]).toEqual([false, []]);
    expect(backend.lastGrant.outcomes).toHaveLength(1);
  },
);

test('a released lock is no longer held, but does not count as lost', async () => {
  const { locks, warnings } = withMemory();
  const lock = await locks.acquire('k');
  const { signal } = lock;
  await lock.release();
  await lock.release();
  expect(lock.held).toBe(false);
  expect(lock.remainingTime()).toBe(0);
  expect(() => lock.assertHeld()).toThrow(expect.objectContaining({ code: 'LOCK_LOST', reason: 'released' }));
  expect(signal.aborted).toBe(false);
  expect(warnings).toEqual([]);
});

test('release() resolves even if the lock was already lost', async () => {
  const { clock, locks } = withMemory();
  const lock = await locks.acquire('k');
  clock.stall(2 * TTL);
  await expect(lock.release()).resolves.toBeUndefined();
});

test('disposing of a lock releases it', async () => {
  const { locks } = withMemory();
  const lock = await locks.acquire('k');
  await lock[Symbol.asyncDispose]();
  expect(lock.held).toBe(false);
  await expect(locks.tryAcquire('k')).resolves.not.toBeNull();
});

test('a lock in a log or in JSON shows nothing of its backend', async () => {
  const { locks } = withMemory();
  await locks.run(['a', 'b'], (lock) => {
    expect(JSON.parse(JSON.stringify(lock))).toEqual({ keys: ['a', 'b'] });
    expect(inspect(lock, { depth: 9 })).not.toMatch(/backend|clock|claim/i);
  });
  await locks.run('a', (lock) => {
    expect(JSON.parse(JSON.stringify(lock))).toMatchObject({ keys: ['a'] });
    expect(Object.keys(lock).sort()).toEqual(['key', 'keys', 'since']);
    expect(inspect(lock, { depth: 9 })).not.toMatch(/backend|clock|claim/i);
  });
});
