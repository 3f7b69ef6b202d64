import { LockTimeoutError, LockUnavailableError } from '../../lib/core/errors';
import { TTL, begin, track, withMemory, withScript } from './support';

const down = () => new LockUnavailableError('nobody answered for 2000 ms');

describe('a lock that another process holds', () => {
  test('a caller waits until waitTimeout, then gets LockTimeoutError', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k', { waitTimeout: 700 });
    await clock.advance(699);
    expect(waiting.state).toBe('pending');
    await clock.advance(1);
    expect(waiting.error).toBeInstanceOf(LockTimeoutError);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'k', waited: 700, status: 423 });
    expect(backend.lastClaim.aborted).toBe(true);
    expect(clock.pending).toBe(0);
  });

  test('a grant that arrives after its deadline is released, and the caller waits for the next one', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k', { waitTimeout: Infinity });
    await clock.advance(0);
    clock.stall(2 * TTL); // simulates a paused process
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(waiting.state).toBe('pending');
    expect(backend.commands).toEqual(['acquire', 'release', 'acquire'].map((each) => `${each} nestlock:k`));
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(waiting.isRunning).toBe(true);
    waiting.finish();
    await clock.advance(0);
    expect(waiting.state).toBe('fulfilled');
  });

  test('waitTimeout of a call overrides that of the service', async () => {
    const { clock, backend, locks } = withScript({ waitTimeout: 50 });
    backend.onAcquire = (claim) => claim.contended();
    const a = track(locks.acquire('k'));
    const b = track(locks.acquire('k', { waitTimeout: 60 }));
    await clock.advance(50);
    expect([a.state, b.state]).toEqual(['rejected', 'pending']);
    await clock.advance(10);
    expect(b.error).toMatchObject({ waited: 60 });
  });

  test('waitTimeout is 10 s by default', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = track(locks.acquire('k'));
    await clock.advance(9_999);
    expect(waiting.state).toBe('pending');
    await clock.advance(1);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 10_000 });
  });

  test('with waitTimeout: Infinity, a caller waits without a limit', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k', { waitTimeout: Infinity });
    await clock.advance(1_000 * TTL);
    expect(waiting.state).toBe('pending');
    backend.lastClaim.grant({ validUntil: clock.now() + TTL });
    await clock.advance(0);
    expect(waiting.isRunning).toBe(true);
  });

  test('LockTimeoutError has the status that busyStatus sets', async () => {
    const { backend, locks } = withScript({ busyStatus: 409, waitTimeout: 0 });
    backend.onAcquire = (claim) => claim.refuse();
    await expect(locks.acquire('k')).rejects.toMatchObject({ status: 409, statusCode: 409, expose: false });
  });
});

describe('a call that does not wait', () => {
  test.each([
    ['run', (locks: any) => locks.run('k', () => 'ran', { waitTimeout: 0 })],
    ['acquire', (locks: any) => locks.acquire('k', { waitTimeout: 0 })],
  ])('%s with waitTimeout: 0 sends one claim that does not wait', async (_, call) => {
    const { backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.refuse();
    await expect(call(locks)).rejects.toMatchObject({ code: 'LOCK_TIMEOUT', waited: 0 });
    expect(backend.claims.map(({ claim }) => claim.wait)).toEqual([false]);
  });

  test('run with waitTimeout: 0 gets a free lock', async () => {
    const { locks } = withMemory();
    await expect(locks.run('k', () => 'ran', { waitTimeout: 0 })).resolves.toBe('ran');
  });

  test('tryAcquire returns null if the lock is held', async () => {
    const { backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.refuse();
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    expect(backend.lastClaim.claim.wait).toBe(false);
  });

  test('tryAcquire sends no claim for a lock that is held in this process', async () => {
    const { backend, locks } = withScript();
    backend.grantAll();
    await locks.acquire('k');
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    expect(backend.claims).toHaveLength(1);
  });

  test('a shared caller knows an exclusive holder in this process without an answer of the store', async () => {
    const { clock, backend, locks } = withScript();
    backend.grantAll();
    await locks.acquire('k');
    backend.onAcquire = () => {};
    await expect(locks.tryAcquire('k', { mode: 'shared' })).resolves.toBeNull();
    const waiting = track(locks.acquire('k', { mode: 'shared', waitTimeout: 100 }));
    await clock.advance(100);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 100 });
  });

  test('a store that does not answer is unavailable, not busy', async () => {
    const { clock, backend, locks } = withScript();
    const attempts = [
      track(locks.tryAcquire('k')),
      track(locks.acquire('k', { waitTimeout: 0 })),
      track(locks.run('k', () => 1, { waitTimeout: 0 })),
    ];
    await clock.advance(2_000);
    for (const { state } of attempts) expect(state).toBe('pending');
    for (const claim of backend.claims) claim.fail(down());
    await clock.advance(0);
    for (const { error } of attempts) {
      expect(error).toBeInstanceOf(LockUnavailableError);
      expect(error).toMatchObject({ key: 'k', status: 503, cause: expect.any(LockUnavailableError) });
    }
  });

  test('tryAcquire does not overtake waiters in this process, even if the store grants its claim', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k');
    backend.onAcquire = (claim) => claim.grant();
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    await clock.advance(0);
    expect(waiting.isRunning).toBe(true);
    expect(backend.claims.map(({ aborted }) => aborted)).toEqual([true, false]);
  });

  test('a shared tryAcquire does not overtake an exclusive waiter in this process either', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k');
    backend.onAcquire = (claim) => claim.grant();
    await expect(locks.tryAcquire('k', { mode: 'shared' })).resolves.toBeNull();
    await clock.advance(0);
    expect(waiting.state).toBe('pending');
    expect(backend.commands).toEqual(['acquire nestlock:k', 'acquire nestlock:k', 'release nestlock:k']);
    expect(backend.claims[0]!.aborted).toBe(false);
  });

  test('tryAcquire keeps its grant if another caller came after it', async () => {
    const { clock, backend, locks } = withScript();
    const first = track(locks.tryAcquire('k'));
    const later = begin(locks, 'k');
    backend.claims[0]!.grant();
    await clock.advance(0);
    expect(first.value === null).toBe(false);
    expect(later.isRunning).toBe(false);
  });

  test('tryAcquire gets the lock of a holder whose lease has expired unnoticed', async () => {
    const { clock, locks } = withMemory();
    await locks.acquire('k');
    clock.stall(2 * TTL);
    const lock = await locks.tryAcquire('k');
    expect(lock?.held).toBe(true);
    const waiting = track(locks.acquire('k', { waitTimeout: 10 }));
    await clock.advance(10);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
    await lock?.release();
  });

  test('tryAcquire sends no claim if the holder that followed an expired one is known in this process', async () => {
    const { clock, backend, locks } = withScript();
    backend.grantAll();
    await locks.acquire('k');
    clock.stall(2 * TTL);
    await locks.tryAcquire('k');
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    expect(backend.claims).toHaveLength(2);
  });
});

describe('LockTimeoutError only if the lock is known to be held', () => {
  test('while the store has not answered, a call goes on after waitTimeout', async () => {
    const { clock, backend, locks } = withScript();
    const waiting = begin(locks, 'k', { waitTimeout: 100 });
    await clock.advance(1_900);
    expect(waiting.state).toBe('pending');
    backend.lastClaim.fail(down());
    await clock.advance(0);
    expect(waiting.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k' });
    expect(clock.pending).toBe(0);
  });

  test('the answer "held" after waitTimeout ends the call at once', async () => {
    const { clock, backend, locks } = withScript();
    const waiting = begin(locks, 'k', { waitTimeout: 100 });
    await clock.advance(500);
    backend.lastClaim.contended();
    await clock.advance(0);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 500 });
    expect(backend.lastClaim.aborted).toBe(true);
  });

  test('a grant after waitTimeout is accepted if the store has not said "held" before', async () => {
    const { clock, backend, locks } = withScript();
    const waiting = begin(locks, 'k', { waitTimeout: 100 });
    await clock.advance(500);
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(waiting.isRunning).toBe(true);
  });

  test('a holder in this process is known without an answer of the store', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.grant();
    begin(locks, 'k');
    backend.onAcquire = () => {};
    const waiting = begin(locks, 'k', { waitTimeout: 100 });
    await clock.advance(100);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 100 });
  });

  test('a caller times out when the lease of a local holder has expired and another process has the lock', async () => {
    const { clock, backend, locks } = withMemory();
    const { locks: other } = withMemory({ backend });
    begin(locks, 'k');
    begin(other, 'k', { waitTimeout: Infinity });
    await clock.advance(0);
    const caller = track(locks.acquire('k', { waitTimeout: 500 })); // sends no claim, because a local hand-off is possible
    await clock.advance(0);
    clock.stall(2 * TTL);
    await clock.advance(1);
    expect(caller.error).toBeInstanceOf(LockTimeoutError);
  });

  test('callers whose waitTimeout has passed time out when one of them gets the lock', async () => {
    const { clock, backend, locks } = withScript();
    const first = begin(locks, 'k', { waitTimeout: 100 });
    const second = begin(locks, 'k', { waitTimeout: 100 });
    await clock.advance(200);
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(first.isRunning).toBe(true);
    expect(second.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 200 });
  });

  test('the answer "held" to an earlier claim does not count for a later one without an answer', async () => {
    const { clock, backend, locks } = withScript({ maxLocalHandoffs: 0 });
    const first = begin(locks, 'k');
    const second = begin(locks, 'k', { waitTimeout: 5_000 });
    backend.lastClaim.contended();
    await clock.advance(100);
    backend.lastClaim.grant();
    await clock.advance(0);
    first.finish();
    await clock.advance(10_000); // the store is down: the second claim gets no reply
    expect(second.state).toBe('pending');
    for (const claim of backend.claims) claim.fail(down());
    await clock.advance(0);
    expect(second.error).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });

  test('the answer "held" from before a hand-off does not count for a later claim without an answer', async () => {
    const { clock, backend, locks } = withScript();
    const sections = [1, 2, 3].map(() => begin(locks, 'k', { waitTimeout: 5_000 }));
    backend.lastClaim.contended();
    await clock.advance(100);
    backend.lastClaim.grant({ fences: 2 });
    await clock.advance(0);
    sections[0]!.finish();
    await clock.advance(0);
    sections[1]!.finish();
    await clock.advance(10_000);
    expect(sections[2]!.state).toBe('pending');
  });

  test('one shared claim that has to wait is enough to know that the lock is held', async () => {
    const { clock, backend, locks } = withScript();
    const options = { permits: 2, waitTimeout: 100 };
    const waiting = [1, 2].map(() => begin(locks, 'k', options));
    for (const claim of backend.claims) claim.contended();
    await clock.advance(10);
    backend.claims[0]!.grant();
    await clock.advance(90);
    expect(waiting[0]!.isRunning).toBe(true);
    expect(waiting[1]!.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
  });
});

describe('LockUnavailableError', () => {
  test('reaches all waiters of the key, each with its own error', async () => {
    const { clock, backend, locks } = withScript();
    const waiting = [
      track(locks.acquire('k')),
      track(locks.acquire('k')),
      track(locks.acquire('k', { mode: 'shared' })),
      track(locks.acquire(['a', 'k'], { ttl: '5s' })),
    ];
    backend.claims[1]!.grant(); // grants the claim for the key 'a'
    await clock.advance(0);
    const error = down();
    backend.claims[0]!.fail(error);
    await clock.advance(0);
    for (const each of waiting) {
      expect(each.error).toBeInstanceOf(LockUnavailableError);
      expect(each.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', status: 503, cause: error });
    }
    expect(new Set(waiting.map((each) => each.error)).size).toBe(waiting.length);
    expect(backend.claims.map(({ claim }) => claim.key)).toEqual(['nestlock:k', 'nestlock:a']);
    expect(clock.pending).toBeLessThanOrEqual(1); // at most the lease renewal timer remains
  });

  test('does not replace the error of a claim that the backend does not support, which only its callers get', async () => {
    const { clock, backend, locks } = withScript();
    const shared = track(locks.acquire('k', { mode: 'shared' }));
    const exclusive = track(locks.acquire('k'));
    const refusal = new Error('no shared locks here');
    backend.onAcquire = (claim) => claim.grant();
    backend.claims[0]!.fail(refusal);
    await clock.advance(0);
    expect(shared.error).toBe(refusal);
    expect(exclusive.state).toBe('fulfilled');
  });

  test('does not keep the next caller from the lock', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.fail(down());
    await expect(locks.acquire('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    backend.grantAll();
    await expect(locks.run('k', () => 'ran')).resolves.toBe('ran');
    await clock.advance(TTL);
    expect(clock.pending).toBe(0);
  });

  test('is the error if a backend answers null to a claim that waits', async () => {
    const { backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.refuse();
    await expect(locks.acquire('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k' });
  });
});

describe('waitTimeout includes', () => {
  test('the wait in the process and in the store', async () => {
    const { clock, backend, locks } = withScript({ maxLocalHandoffs: 0 });
    backend.grantAll();
    const holder = begin(locks, 'k');
    await clock.advance(0);
    backend.onAcquire = (claim) => claim.contended();
    const waiting = begin(locks, 'k', { waitTimeout: 1_000 });
    await clock.advance(600);
    holder.finish();
    await clock.advance(399);
    expect(waiting.state).toBe('pending');
    await clock.advance(1);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', waited: 1_000 });
  });

  test('the wait for all keys', async () => {
    const { clock, locks } = withMemory();
    const a = begin(locks, 'a');
    begin(locks, 'b');
    await clock.advance(0);
    const both = begin(locks, ['a', 'b'], { waitTimeout: 1_000 });
    await clock.advance(600);
    a.finish();
    await clock.advance(399);
    expect(both.state).toBe('pending');
    await clock.advance(1);
    expect(both.error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'b', waited: 1_000 });
    await expect(locks.tryAcquire('a')).resolves.not.toBeNull();
  });
});

test('tryAcquire does not overtake earlier callers, even if the first of them gives up', async () => {
  const { clock, backend, locks } = withScript();
  const first = new AbortController();
  track(locks.run('k', () => {}, { mode: 'shared', signal: first.signal }));
  const second = begin(locks, 'k');
  const tried = track(locks.tryAcquire('k'));
  await clock.advance(0);
  first.abort();
  backend.claims.find(({ claim }) => !claim.wait)!.grant();
  await clock.advance(0);
  expect([tried.state, tried.value]).toEqual(['fulfilled', null]);
  expect(second.isRunning).toBe(true);
});

test('tryAcquire gets the lock even if another caller waits before the answer arrives', async () => {
  const { clock, backend, locks } = withScript();
  const tried = track(locks.tryAcquire('k'));
  const later = begin(locks, 'k');
  await clock.advance(0);
  backend.claims.find(({ claim }) => !claim.wait)!.grant();
  await clock.advance(0);
  expect(tried.value).toMatchObject({ held: true });
  expect(later.isRunning).toBe(false);
});

test('any number of calls can wait with one signal without a warning of Node', async () => {
  const { clock, locks } = withScript();
  for (const call of ['acquire', 'tryAcquire'] as const) {
    const { signal } = new AbortController();
    track<unknown>(locks[call]('k', { signal }));
    await clock.advance(0);
    // Reads the signal's listener limit from its internal symbol, because events.getMaxListeners() throws if the limit is 0.
    const limit = Object.getOwnPropertySymbols(signal).find(({ description }) => description?.includes('maxEvent'))!;
    expect(Reflect.get(signal, limit)).toBe(0);
  }
});
