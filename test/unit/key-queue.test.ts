import { LockService } from '../../lib/core/lock-service';
import { begin, type Section, track, TTL, withMemory, withScript } from './support';

const running = (sections: Section[]) => sections.map((section) => section.isRunning);

test('callers of one key are served first come, first served, whatever their modes and ttls', async () => {
  const { clock, locks } = withMemory();
  const order: number[] = [];
  const shapes = [
    {},
    { mode: 'shared' },
    {},
    { ttl: '5s' },
    { permits: 2 },
    {},
    { mode: 'shared' },
    { permits: 1 },
    {},
  ] as const;
  const holder = begin(locks, 'k');
  await clock.advance(0);
  const all = shapes.map((options, i) => track(locks.run('k', () => void order.push(i), options)));
  holder.finish();
  await clock.advance(100);
  expect(order).toEqual(shapes.map((_, i) => i));
  expect(all.every(({ state }) => state === 'fulfilled')).toBe(true);
  await clock.advance(TTL);
  expect(clock.pending).toBe(0);
});

test('a waiting exclusive caller holds back later shared ones', async () => {
  const { clock, locks } = withMemory();
  const first = begin(locks, 'k', { mode: 'shared' });
  const writer = begin(locks, 'k');
  const later = begin(locks, 'k', { mode: 'shared' });
  await clock.advance(10);
  expect(running([first, writer, later])).toEqual([true, false, false]);
  first.finish();
  await clock.advance(0);
  expect(running([writer, later])).toEqual([true, false]);
  writer.finish();
  await clock.advance(0);
  expect(running([later])).toEqual([true]);
});

test('shared callers that wait together start together', async () => {
  const { clock, locks } = withMemory();
  const writer = begin(locks, 'k');
  const readers = [1, 2, 3].map(() => begin(locks, 'k', { mode: 'shared' }));
  await clock.advance(0);
  writer.finish();
  await clock.advance(0);
  expect(running(readers)).toEqual([true, true, true]);
});

test('callers of different keys do not wait for each other', async () => {
  const { clock, locks } = withMemory();
  const sections = ['a', 'b', 'c'].map((key) => begin(locks, key));
  await clock.advance(0);
  expect(running(sections)).toEqual([true, true, true]);
});

describe('a claim belongs to the whole queue, not to its first caller', () => {
  test('when the first caller gives up, the next one gets the lock by the same claim', async () => {
    const { clock, backend, locks } = withScript();
    const head = track(locks.acquire('k', { waitTimeout: 100 }));
    const next = begin(locks, 'k');
    backend.lastClaim.contended();
    await clock.advance(100);
    expect(head.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
    expect(backend.claims).toHaveLength(1);
    expect(backend.lastClaim.aborted).toBe(false);
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(next.isRunning).toBe(true);
    expect(backend.claims).toHaveLength(1);
  });

  test('the claim is cancelled when all callers have given up', async () => {
    const { clock, backend, locks } = withScript();
    const controller = new AbortController();
    const waiting = [1, 2, 3].map(() => track(locks.acquire('k', { signal: controller.signal })));
    backend.lastClaim.contended();
    await clock.advance(0);
    expect(backend.claims).toHaveLength(1);
    controller.abort();
    await clock.advance(0);
    expect(backend.lastClaim.aborted).toBe(true);
    expect(waiting.map(({ state }) => state)).toEqual(['rejected', 'rejected', 'rejected']);
    expect(backend.claims).toHaveLength(1);
  });

  test('the claim is cancelled when only callers of another mode are left', async () => {
    const { clock, backend, locks } = withScript();
    const head = track(locks.acquire('k', { waitTimeout: 100 }));
    const next = begin(locks, 'k', { mode: 'shared' });
    backend.lastClaim.contended();
    await clock.advance(100);
    expect(head.state).toBe('rejected');
    expect(backend.claims.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(backend.lastClaim.claim.mode).toBe('shared');
    backend.lastClaim.grant();
    await clock.advance(0);
    expect(next.isRunning).toBe(true);
  });

  test('when one of several shared callers gives up, the youngest claim is cancelled', async () => {
    const { clock, backend, locks } = withScript();
    const waiting = [50, 1_000, 1_000].map((waitTimeout) => begin(locks, 'k', { mode: 'shared', waitTimeout }));
    for (const claim of backend.claims) claim.contended();
    await clock.advance(50);
    expect(backend.claims.map(({ aborted }) => aborted)).toEqual([false, false, true]);
    backend.claims[0]!.grant();
    await clock.advance(0);
    expect(running(waiting)).toEqual([false, true, false]);
  });

  test('when an exclusive caller between shared ones gives up, these get the lock together', async () => {
    const { clock, locks } = withMemory();
    const holder = begin(locks, 'k');
    const before = begin(locks, 'k', { mode: 'shared' });
    const controller = new AbortController();
    const middle = track(locks.acquire('k', { signal: controller.signal }));
    const behind = begin(locks, 'k', { mode: 'shared' });
    await clock.advance(0);
    controller.abort();
    holder.finish();
    await clock.advance(0);
    expect(middle.state).toBe('rejected');
    expect(running([before, behind])).toEqual([true, true]);
  });
});

test('when an exclusive caller between shared ones gives up, all of these have a claim', async () => {
  const { clock, backend, locks } = withScript();
  const controller = new AbortController();
  backend.onAcquire = (claim) => claim.contended();
  begin(locks, 'k', { mode: 'shared' });
  track(locks.acquire('k', { signal: controller.signal }));
  begin(locks, 'k', { mode: 'shared' });
  await clock.advance(0);
  expect(backend.claims).toHaveLength(1);
  controller.abort();
  expect(backend.claims.map(({ claim, aborted }) => [claim.mode, aborted])).toEqual([
    ['shared', false],
    ['shared', false],
  ]);
});

test('an exclusive caller does not overtake a shared one that came before it', async () => {
  const { clock, locks } = withMemory();
  const writer = begin(locks, 'k');
  const shared = begin(locks, 'k', { mode: 'shared' });
  const second = begin(locks, 'k');
  await clock.advance(0);
  writer.finish();
  await clock.advance(0);
  expect(running([shared, second])).toEqual([true, false]);
});

test('when a lease expires, the next caller gets the lock, even if the section still runs', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll().onRenew = (renewal) => renewal.answerWith(undefined);
  const hanging = begin(locks, 'k');
  await clock.advance(0);
  const next = begin(locks, 'k', { waitTimeout: Infinity });
  await clock.advance(TTL);
  expect(hanging.lock.held).toBe(false);
  expect(next.isRunning).toBe(true);
});

test('a section that ends after its lock was lost does not affect the next holder', async () => {
  const { clock, backend, locks } = withMemory();
  jest.spyOn(backend, 'renew').mockImplementationOnce(() => new Promise(() => {}));
  const hanging = begin(locks, 'k');
  await clock.advance(0);
  const next = begin(locks, 'k', { waitTimeout: Infinity });
  await clock.advance(TTL);
  expect(next.isRunning).toBe(true);
  hanging.finish();
  await clock.advance(0);
  expect(next.lock.held).toBe(true);
  await expect(locks.tryAcquire('k')).resolves.toBeNull();
});

test('callers that time out while the store answers out of order do not break the queue', async () => {
  const { clock, backend, locks } = withScript();
  const permits = { permits: 2, waitTimeout: 100 };
  const [first, second, third] = [1, 2, 3].map(() => begin(locks, 'k', permits));
  await clock.advance(150);
  backend.onAcquire = (claim) => claim.contended();
  backend.claims[0]!.grant();
  await clock.advance(0);
  expect(first!.isRunning).toBe(true);
  expect(second!.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
  expect(third!.state).toBe('pending'); // the store has not yet replied to the remaining claim
  backend.claims[1]!.contended();
  await clock.advance(0);
  expect(third!.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
  expect(backend.claims.slice(1).every(({ aborted }) => aborted)).toBe(true);
});

describe('a key that is in use keeps its queue, however many other keys come and go', () => {
  function scene() {
    const { clock, locks, backend } = withMemory();
    const acquire = jest.spyOn(backend, 'acquire');
    const asked = (): number => acquire.mock.calls.filter(([{ key }]) => key === 'nestlock:k').length;
    const others = async (): Promise<void> => {
      for (let i = 0; i < 2_000; i++) await locks.run(`other ${i}`, () => undefined);
    };
    return { clock, locks, backend, acquire, asked, others };
  }

  test('while it is held', async () => {
    const { clock, locks, asked, others } = scene();
    const holder = begin(locks, 'k');
    await clock.advance(0);
    await others();
    const next = track(locks.run('k', () => 'next'));
    await clock.advance(0);
    holder.finish();
    await clock.advance(0);
    expect(next.value).toBe('next');
    expect(asked()).toBe(1); // the lock was handed off locally
  });

  test('while it is waited for', async () => {
    const { clock, locks, backend, asked, others } = scene();
    const elsewhere = new LockService({ backend });
    const held = await elsewhere.acquire('k');
    const order: number[] = [];
    const first = locks.run('k', () => void order.push(1));
    await clock.advance(0);
    await others();
    const second = locks.run('k', () => void order.push(2));
    await clock.advance(0);
    expect(asked()).toBe(2); // one claim for all local waiters
    await held.release();
    await Promise.all([first, second]);
    expect(order).toEqual([1, 2]);
  });

  test('while a tryAcquire has no answer yet', async () => {
    const { locks, backend, acquire, asked, others } = scene();
    const real = Object.getPrototypeOf(backend).acquire as typeof backend.acquire;
    let open!: () => void;
    const gate = new Promise<void>((resolve) => (open = resolve));
    acquire.mockImplementationOnce((claim) => gate.then(() => real.call(backend, claim)));
    const trying = locks.tryAcquire('k');
    await others();
    open();
    const lock = (await trying)!;
    expect(await locks.tryAcquire('k')).toBeNull();
    expect(asked()).toBe(1); // the second `tryAcquire()` sends no claim, because this service holds the lock
    await lock.release();
  });
});

test('reading an expired lock reports its loss, but sends no claim for the waiters', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const lock = await locks.acquire('k');
  const waiting = track(locks.acquire('k')); // waits for a local hand-off
  clock.stall(TTL);
  const before = backend.claims.length;
  expect(lock.held).toBe(false);
  expect(lock.signal.aborted).toBe(true);
  expect(backend.claims).toHaveLength(before);
  await clock.advance(0); // now the timers detect the expiry
  expect(backend.claims).toHaveLength(before + 1);
  expect(waiting.state).toBe('fulfilled');
});
