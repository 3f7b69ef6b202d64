import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import type { LockBackend } from '../../lib/core/backend';
import { LockConfigError, LockLostError, LockUnavailableError } from '../../lib/core/errors';
import { LockService } from '../../lib/core/lock-service';
import { type BackendFaults, FakeClock, faultyBackend, TestLockBackend } from '../../lib/testing';
import { begin, track, TTL, withMemory, withScript } from './support';

/** Creates two services that share a store, like two processes. */
function twoServices() {
  const { clock, backend, locks } = withMemory();
  return { clock, here: locks, there: new LockService({ backend }) };
}

test('a lock that one process has detached is held until another has resumed and released it', async () => {
  const { clock, here, there } = twoServices();
  const lock = await here.acquire('export');
  const waiting = begin(there, 'export', { waitTimeout: Infinity });
  const ticket = await here.detach(lock, { ttl: '10m' });
  expect(typeof ticket).toBe('string');
  expect(lock.held).toBe(false);
  await lock.release(); // has no effect, because the lock is detached
  await here.close(); // closing the service does not release a detached lock
  await clock.advance(599_000);
  const resumed = await there.resume(ticket);
  expect(resumed).toMatchObject({ held: true, keys: ['export'] });
  expect(resumed.fencingToken).toBeGreaterThan(lock.fencingTokens.get('export')!);
  await clock.advance(10 * TTL); // the resumed lock is renewed
  expect([resumed.held, waiting.isRunning]).toEqual([true, false]);
  await resumed.release();
  await clock.advance(0);
  expect(waiting.isRunning).toBe(true);
});

test('whoever resumes it again takes it over, and the earlier try learns it', async () => {
  const { clock, here, there } = twoServices();
  const ticket = await here.detach(await here.acquire('export'));
  const first = await here.resume(ticket);
  const { signal } = first;
  const second = await there.resume(ticket);
  await clock.advance(TTL);
  expect(signal.reason).toMatchObject({ constructor: LockLostError, reason: 'stolen' });
  expect(second.held).toBe(true);
  expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
});

test('a ticket whose lock has expired or was released is a LockLostError, and acquires nothing', async () => {
  const { clock, here, there } = twoServices();
  const expired = await here.detach(await here.acquire('a'), { ttl: '1m' });
  await clock.advance(60_000);
  const released = await here.detach(await here.acquire('b'));
  await (await there.resume(released)).release();
  for (const ticket of [expired, released])
    await expect(there.resume(ticket)).rejects.toMatchObject({ constructor: LockLostError, reason: 'stolen' });
  expect(await Promise.all(['a', 'b'].map((key) => here.inspect(key)))).toEqual(
    Array(2).fill({ holders: [], waiters: 0 }),
  );
});

test('several keys are detached and resumed together', async () => {
  const { here, there } = twoServices();
  const ticket = await here.detach(await here.acquire(['a', 'b']));
  const lock = await there.resume(ticket, { label: 'job' });
  expect(lock.keys).toEqual(['a', 'b']);
  await expect(here.inspect('b')).resolves.toMatchObject({ holders: [{ label: 'job' }] });
  await lock.release();
  await expect(here.tryAcquire(['a', 'b'])).resolves.not.toBeNull();
});

test('a ticket is good for its whole time, whatever happens to those who resume it', async () => {
  const { clock, here, there } = twoServices();
  const ticket = await here.detach(await here.acquire('export'), { ttl: '10m' });
  await there.resume(ticket, { maxHold: 1 }); // this attempt hangs, and its lock is no longer renewed
  await clock.advance(599_000);
  await expect(here.tryAcquire('export')).resolves.toBeNull();
  const retry = await here.resume(ticket);
  await here.detach(retry, { ttl: '1m' }); // the retry failed, and leaves the lock to the next attempt
  await expect(there.resume(ticket)).resolves.toMatchObject({ held: true });
});

test('of two tries that resume several keys at once, one has them all', async () => {
  const clock = new FakeClock();
  const store = memoryBackend({ clock });
  const slow: BackendFaults = {};
  const [a, b] = [faultyBackend(store, slow), store].map((backend) => new LockService({ backend }));
  for (const delay of [{ delayReply: 100 }, { delayRequest: 100 }]) {
    const ticket = await b!.detach(await b!.acquire(['from', 'to']));
    slow.acquire = delay;
    const tries = [track(a!.resume(ticket))];
    await clock.advance(10);
    tries.push(track(b!.resume(ticket)));
    await clock.advance(TTL);
    const locks = tries.flatMap(({ value }) => (value?.held ? [value] : []));
    expect(locks).toHaveLength(1);
    await locks[0]!.release();
    slow.acquire = {};
    await clock.advance(2 * TTL);
  }
});

test('a fault at a later key leaves the ticket as it was', async () => {
  const clock = new FakeClock();
  const store = memoryBackend({ clock });
  let isDown = false;
  const resume: LockBackend['resume'] = (claim) =>
    isDown && claim.key.endsWith('to') ? Promise.reject(new LockUnavailableError('away')) : store.resume!(claim);
  const { name, acquire, renew } = store;
  const backend = { name, clock, acquire: acquire.bind(store), renew: renew.bind(store), resume };
  const locks = new LockService({ backend });
  const lock = await locks.acquire(['from', 'to']);
  await clock.advance(10 * TTL + 8_000); // shortly before the next renewal
  isDown = true;
  await expect(locks.detach(lock)).rejects.toThrow(LockUnavailableError);
  await clock.advance(10 * TTL);
  expect(lock.held).toBe(true); // both keys are renewed again
  isDown = false;
  const ticket = await locks.detach(lock);
  isDown = true;
  await expect(locks.resume(ticket)).rejects.toThrow(LockUnavailableError);
  isDown = false;
  await expect(locks.resume(ticket)).resolves.toMatchObject({ keys: ['from', 'to'], held: true });
});

test('a lock whose detachment was answered too late can be released', async () => {
  const clock = new FakeClock();
  const faults: BackendFaults = {};
  const locks = new LockService({ backend: faultyBackend(memoryBackend({ clock }), faults) });
  const lock = await locks.acquire('export');
  faults.acquire = { lose: 'reply' };
  await expect(locks.detach(lock, { ttl: '10m' })).rejects.toThrow(LockUnavailableError);
  faults.acquire = {};
  await lock.release();
  await expect(locks.tryAcquire('export')).resolves.not.toBeNull();
});

test('a second detach waits until the first one is rolled back, which would otherwise shorten the ticket', async () => {
  const { clock, backend, locks } = withMemory();
  const lock = await locks.acquire('export');
  const resume = backend.resume!.bind(backend);
  jest
    .spyOn(backend, 'resume')
    .mockRejectedValueOnce(new LockUnavailableError('timed out'))
    .mockImplementationOnce((claim) => new Promise((resolve) => clock.setTimeout(() => resolve(resume(claim)), 100)));
  await expect(locks.detach(lock, { ttl: '10m' })).rejects.toThrow(LockUnavailableError);
  await clock.advance(50);
  const detaching = locks.detach(lock, { ttl: '10m' });
  await clock.advance(599_000);
  await expect(locks.resume(await detaching)).resolves.toMatchObject({ held: true });
});

test('minHold goes with the ticket', async () => {
  const { clock, here, there } = twoServices();
  const ticket = await here.detach(await here.acquire('api', { minHold: '1h' }), { ttl: '1m' });
  await clock.advance(120_000);
  await (await there.resume(ticket)).release();
  await clock.advance(3_000_000);
  await expect(here.tryAcquire('api')).resolves.toBeNull();
  await clock.advance(700_000);
  await expect(here.tryAcquire('api')).resolves.not.toBeNull();
});

test.each([
  { when: 'within minHold', delayReply: 0, isReported: true },
  { when: 'after minHold, which could also have ended the lock', delayReply: 6_000, isReported: false },
])('a resumed lock is gone at its release, and the store says so $when', async ({ delayReply, isReported }) => {
  const clock = new FakeClock();
  const store = memoryBackend({ clock });
  const faults: BackendFaults = {};
  const locks = new LockService({ backend: faultyBackend(store, faults), warn: () => {} });
  const ticket = await locks.detach(await locks.acquire('api', { minHold: '5s' }));
  const resumed = await locks.resume(ticket);

  jest.spyOn(store, 'resume').mockResolvedValue(null);
  faults.acquire = { delayReply };
  const releasing = track(resumed.release());
  await clock.advance(delayReply);

  expect(releasing.state).toBe('fulfilled');
  expect(resumed.signal.aborted).toBe(isReported);
});

test('a job whose lock stays held for minHold after its release has used up the ticket', async () => {
  const { clock, here, there } = twoServices();
  const ticket = await here.detach(await here.acquire('api', { minHold: '1m' }), { ttl: '1h' });
  await (await there.resume(ticket)).release();
  await expect(here.resume(ticket)).rejects.toThrow(LockLostError);
  await clock.advance(59_000);
  await expect(here.tryAcquire('api')).resolves.toBeNull();
  await clock.advance(1_000);
  await expect(here.tryAcquire('api')).resolves.not.toBeNull();
});

test('a lock that is released while it is being detached goes to the next caller only', async () => {
  const clock = new FakeClock();
  const backend = faultyBackend(memoryBackend({ clock }), { acquire: { delayReply: 50 } });
  const locks = new LockService({ backend });
  for (const keys of [['export'], ['from', 'to']]) {
    const acquiring = track(locks.acquire(keys));
    await clock.advance(100);
    const next = begin(locks, keys[0]!);
    const detaching = track(locks.detach(acquiring.value!, { ttl: '10m' }));
    await clock.advance(10);
    await acquiring.value!.release();
    await clock.advance(300);
    expect(detaching.error).toMatchObject({ constructor: LockLostError, reason: 'released' });
    expect(next.lock.held).toBe(true);
    await clock.advance(10 * TTL);
    expect(next.lock.held).toBe(true); // the lock is renewed
    next.finish(undefined);
    await clock.advance(100);
  }
});

test('a lock that cannot be detached stays as it was', async () => {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const locks = new LockService({ backend });
  const lock = await locks.acquire('k');
  backend.goDown();
  await expect(locks.detach(lock)).rejects.toThrow(LockUnavailableError);
  backend.comeUp();
  await clock.advance(10 * TTL);
  expect(lock.held).toBe(true);
  backend.expire('k');
  await expect(locks.detach(lock)).rejects.toThrow(LockLostError);
});

test('only exclusive locks of acquire can be detached, where locks outlive their process', async () => {
  const { clock, here } = twoServices();
  const section = begin(here, 'k');
  await clock.advance(0);
  await expect(here.detach(section.lock)).rejects.toThrow('the lock of a critical section');
  const shared = await here.acquire('shared', { mode: 'shared' });
  await expect(here.detach(shared)).rejects.toThrow('exclusive');
  await expect(here.detach({} as never)).rejects.toThrow(LockConfigError);
  for (const ticket of ['', 'order:7', 7 as never, Buffer.from('[2,["k","x"]]').toString('base64url')])
    await expect(here.resume(ticket)).rejects.toMatchObject({
      constructor: LockConfigError,
      message: expect.stringContaining('the ticket that detach() has returned'),
    });
  const { backend, locks } = withScript();
  backend.onAcquire = (claim) => void claim.grant();
  const refused = track(locks.acquire('k').then((lock) => locks.detach(lock)));
  await clock.advance(0);
  await new Promise((resolve) => setImmediate(resolve));
  expect(refused.error).toMatchObject({ message: expect.stringContaining('end with their session or transaction') });
});

test('detach waits for a renewal that is on its way, which would shorten the lock again', async () => {
  const clock = new FakeClock();
  const backend = memoryBackend({ clock });
  const [renew, resume] = [backend.renew.bind(backend), jest.spyOn(backend, 'resume')];
  let arrive!: () => void;
  const arrived = new Promise<void>((resolve) => (arrive = resolve));
  backend.renew = (grants) => arrived.then(() => renew(grants));
  const locks = new LockService({ backend, ttl: TTL });
  const lock = await locks.acquire('export');
  await clock.advance(TTL / 2);
  const detaching = track(locks.detach(lock, { ttl: '10m' }));
  await clock.advance(1);
  expect(resume).not.toHaveBeenCalled();
  arrive();
  await clock.advance(1);
  expect([detaching.state, resume.mock.calls.length]).toEqual(['fulfilled', 1]);
});

describe('a lock whose ttl detach shortens', () => {
  const SHORT = 3_000;

  async function holdFor10Minutes() {
    const clock = new FakeClock();
    const store = memoryBackend({ clock });
    const faults: BackendFaults = {};
    const locks = new LockService({ backend: faultyBackend(store, faults), ttl: SHORT });
    const lock = await locks.acquire('export', { ttl: '10m' });
    const { signal } = lock;
    /**
     * Lets another service acquire the lock, and returns whether the first holder's signal had aborted by then. Avoids reading
     * `lock.held`, because that read would itself abort the signal of an expired lock.
     */
    const wasAbortedFirst = async (): Promise<unknown> => {
      const next = track(new LockService({ backend: store }).run('export', () => signal.aborted));
      await clock.advance(2 * SHORT);
      return next.value;
    };
    return { clock, store, faults, locks, lock, wasAbortedFirst };
  }

  test.each([
    ['lost', { lose: 'reply' }],
    ['late', { delayReply: 60_000 }],
  ] as const)('is reported as lost before the next holder starts, if the reply is %s', async (_, fault) => {
    const { store, faults, locks, lock, wasAbortedFirst } = await holdFor10Minutes();
    const resume = store.resume!.bind(store);
    jest.spyOn(store, 'resume').mockRejectedValue(new LockUnavailableError('down')).mockImplementationOnce(resume);
    faults.acquire = fault;
    faults.renew = { lose: 'request' };
    track(locks.detach(lock));
    expect(await wasAbortedFirst()).toBe(true);
  });

  test('relies only on the short ttl after a failure, since the request may still arrive', async () => {
    const { clock, store, faults, locks, lock, wasAbortedFirst } = await holdFor10Minutes();
    const resume = store.resume!.bind(store);
    const requests = jest.spyOn(store, 'resume').mockRejectedValue(new LockUnavailableError('timed out'));
    await expect(locks.detach(lock)).rejects.toThrow(LockUnavailableError);
    await clock.advance(10 * SHORT);
    expect(lock.held).toBe(true);
    await resume(requests.mock.calls[0]![0]);
    faults.renew = { lose: 'request' };
    expect(await wasAbortedFirst()).toBe(true);
  });
});

test('a lock expires on time while detach waits for a renewal', async () => {
  const clock = new FakeClock();
  const backend = faultyBackend(memoryBackend({ clock }), { renew: { delayRequest: 10 * TTL } });
  const locks = new LockService({ backend });
  const lock = await locks.acquire('export');
  const { signal } = lock;
  await clock.advance(TTL / 2);
  const detaching = track(locks.detach(lock));
  await clock.advance(TTL / 2);
  expect(signal.aborted).toBe(true);
  await clock.advance(10 * TTL);
  expect(detaching.error).toBeInstanceOf(LockLostError);
});
