import type { AcquireOptions } from '../../lib/core/options';
import { TTL, begin, track, withMemory, withScript } from './support';

const exclusive: AcquireOptions = {};
const shared: AcquireOptions = { mode: 'shared' };
const two: AcquireOptions = { permits: 2 };
const one: AcquireOptions = { permits: 1 };

const matrix: [string, AcquireOptions[], AcquireOptions, boolean][] = [
  ['an exclusive holder excludes an exclusive claim', [exclusive], exclusive, false],
  ['an exclusive holder excludes a shared claim', [exclusive], shared, false],
  ['an exclusive holder excludes a claim with permits', [exclusive], two, false],
  ['a shared holder excludes an exclusive claim', [shared], exclusive, false],
  ['a shared holder admits a shared claim', [shared], shared, true],
  ['many shared holders admit another one', [shared, shared, shared, shared], shared, true],
  ['one holder of two permits admits a second one', [two], two, true],
  ['two holders of two permits exclude a third one', [two, two], two, false],
  ['a holder of a permit excludes an exclusive claim', [two], exclusive, false],
  ['a single permit is a mutex', [one], one, false],
  ['the limit of a claim counts holders without a limit', [shared, shared], two, false],
  ['the limit of a holder counts claims without a limit', [two, two], shared, false],
  ['a holder with a free permit admits a shared claim', [two], shared, true],
  ['the smallest limit counts', [one], two, false],
];

describe.each(['one process', 'two processes'])('shared and exclusive claims (%s)', (where) => {
  test.each(matrix)('%s', async (_, held, wanted, granted) => {
    const { clock, backend, locks } = withMemory();
    const claimant = where === 'one process' ? locks : withMemory({ backend }).locks;
    const holders = held.map((options) => begin(locks, 'k', options));
    await clock.advance(0);
    expect(holders.every(({ isRunning }) => isRunning)).toBe(true);

    const attempt = await claimant.tryAcquire('k', wanted);
    expect(attempt !== null).toBe(granted);
    const waiting = track(claimant.acquire('k', { ...wanted, waitTimeout: 100 }));
    await attempt?.release();
    await clock.advance(100);
    expect(waiting.state).toBe(granted ? 'fulfilled' : 'rejected');
    if (!granted) expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
  });
});

test('a semaphore grants its permits in order, and never more than there are', async () => {
  const { clock, locks } = withMemory();
  const sections = Array.from({ length: 7 }, () => begin(locks, 'k', { permits: 3 }));
  await clock.advance(0);
  const running = () => sections.flatMap((section, i) => (section.isRunning ? [i] : []));
  expect(running()).toEqual([0, 1, 2]);
  sections[1]!.finish();
  await clock.advance(0);
  expect(running()).toEqual([0, 2, 3]);
  sections[0]!.finish();
  sections[2]!.finish();
  await clock.advance(0);
  expect(running()).toEqual([3, 4, 5]);
});

test('a claim with permits is shared and has that limit; an exclusive claim has a limit of one', async () => {
  const { backend, locks } = withScript();
  backend.grantAll();
  await locks.run('k', () => {});
  await locks.run('k', () => {}, shared);
  await locks.run('k', () => {}, { permits: 3 });
  await locks.run('k', () => {}, { permits: 3, mode: 'shared' });
  expect(backend.claims.map(({ claim }) => [claim.mode, claim.permits])).toEqual([
    ['exclusive', 1],
    ['shared', Infinity],
    ['shared', 3],
    ['shared', 3],
  ]);
});

test('each waiting shared caller has a claim, but there is at most one per permit', async () => {
  const { clock, backend, locks } = withScript();
  backend.onAcquire = (claim) => claim.contended();
  for (let i = 0; i < 5; i++) begin(locks, 'all', shared);
  for (let i = 0; i < 5; i++) begin(locks, 'some', { permits: 2 });
  await clock.advance(0);
  const keys = backend.claims.map(({ claim }) => claim.key);
  expect(keys.filter((key) => key === 'nestlock:all')).toHaveLength(5);
  expect(keys.filter((key) => key === 'nestlock:some')).toHaveLength(2);
});

test('shared holders are renewed, lost and released independently of each other', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const [a, b] = [begin(locks, 'k', shared), begin(locks, 'k', shared)];
  await clock.advance(TTL / 3);
  backend.renewals[0]!.answerWith(null, clock.now() + TTL);
  await clock.advance(0);
  expect([a.lock.held, b.lock.held]).toEqual([false, true]);
  b.finish();
  await clock.advance(0);
  expect(backend.grants.map(({ outcomes }) => outcomes.length)).toEqual([0, 1]);
});

test('the permit of a crashed holder is free when its lease has ended (two processes)', async () => {
  const { clock, backend, locks } = withMemory();
  const { locks: other } = withMemory({ backend });
  jest.spyOn(backend, 'renew').mockImplementation(() => new Promise(() => {}));
  const crashed = begin(locks, 'k', { permits: 1, ttl: '5s' });
  await clock.advance(0);
  const next = begin(other, 'k', { permits: 1 });
  await clock.advance(4_999);
  expect(next.isRunning).toBe(false);
  await clock.advance(1);
  expect(next.isRunning).toBe(true);
  expect(crashed.lock.held).toBe(false);
});

test('a renewed permit that expires during a pause no longer makes the lock busy', async () => {
  const { clock, locks } = withMemory();
  await locks.acquire('k', { permits: 1 });
  await clock.advance(2 * TTL);
  expect(await locks.tryAcquire('k', { permits: 1 })).toBeNull();

  clock.stall(2 * TTL);

  expect(await locks.tryAcquire('k', { permits: 1 })).toMatchObject({ held: true });
});
