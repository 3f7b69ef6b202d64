import type { RunOptions } from '../../lib/core/options';
import { runnerOf } from '../../lib/core/service-core';
import { begin, recordEvents, type Section, TTL, withMemory, withScript } from './support';

type Script = ReturnType<typeof withScript>;

/**
 * Queues `count` critical sections while another process holds the lock, so that one claim covers all of them.
 * Then grants that claim with a fencing token for each section, which starts the first section.
 */
async function line(script: Script, count: number, options?: RunOptions): Promise<Section[]> {
  const { clock, backend, locks } = script;
  const sections = Array.from({ length: count }, () => begin(locks, 'k', { waitTimeout: '1h', ...options }));
  backend.lastClaim.contended();
  await clock.advance(0);
  backend.lastClaim.grant({ fences: count });
  await clock.advance(0);
  return sections;
}

async function pass(script: Script, section: Section): Promise<void> {
  section.finish();
  await script.clock.advance(0);
}

test('the next caller gets the same grant with the next token and a lock of its own, without a request', async () => {
  const script = withScript();
  const sections = await line(script, 3);
  const tokens: bigint[] = [];
  const locks = [];
  const signals = [];
  for (const section of sections) {
    expect(section.isRunning).toBe(true);
    tokens.push(section.lock.fencingToken);
    locks.push(section.lock);
    signals.push(section.lock.signal);
    await pass(script, section);
  }
  const { fence } = script.backend.lastGrant;
  expect(tokens).toEqual([fence, fence + 1n, fence + 2n]);
  expect(new Set(locks).size).toBe(3);
  expect(new Set(signals).size).toBe(3);
  expect(locks.map(({ held }) => held)).toEqual([false, false, false]);
  expect(script.backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k']);
  expect(script.backend.lastGrant.outcomes).toEqual([{ ok: true }]);
});

test('an exclusive claim asks for one token for each possible turn, a shared claim for a single one', async () => {
  const { clock, backend, locks } = withScript({ maxLocalHandoffs: 3 });
  const first = begin(locks, 'k');
  for (let i = 0; i < 10; i++) begin(locks, 'k');
  backend.lastClaim.grant();
  await clock.advance(0);
  first.finish();
  await clock.advance(0);
  expect(backend.claims.map(({ claim }) => claim.fences)).toEqual([4]);
  begin(locks, 'shared', { mode: 'shared' });
  begin(locks, 'shared', { mode: 'shared' });
  expect(backend.claims.slice(1).map(({ claim }) => claim.fences)).toEqual([1, 1]);
});

test('a grant is handed off maxLocalHandoffs times at most, then the next callers get a new one', async () => {
  const script = withScript({ maxLocalHandoffs: 2 });
  const { backend, clock, locks } = script;
  backend.grantAll();
  const first = begin(locks, 'k');
  const sections = [first, ...Array.from({ length: 5 }, () => begin(locks, 'k'))];
  await clock.advance(0);
  for (const section of sections) await pass(script, section);
  expect(sections.every(({ state }) => state === 'fulfilled')).toBe(true);
  // Two grants, each used by three consecutive sections.
  const releases = backend.commands.filter((command) => command.startsWith('release'));
  expect(releases).toHaveLength(2);
});

test('with maxLocalHandoffs: 0, each caller gets a grant of its own', async () => {
  const script = withScript({ maxLocalHandoffs: 0 });
  script.backend.grantAll();
  const sections = [1, 2, 3].map(() => begin(script.locks, 'k'));
  await script.clock.advance(0);
  for (const section of sections) await pass(script, section);
  expect(script.backend.claims.map(({ claim }) => claim.fences)).toEqual([1, 1, 1]);
  expect(script.backend.grants.every(({ outcomes }) => outcomes.length === 1)).toBe(true);
});

test('maxLocalHandoffs is 32 by default', async () => {
  const { clock, backend, locks } = withScript();
  const first = begin(locks, 'k');
  for (let i = 0; i < 40; i++) begin(locks, 'k');
  backend.lastClaim.grant();
  await clock.advance(0);
  first.finish();
  await clock.advance(0);
  expect(backend.lastClaim.claim.fences).toBe(33);
});

test('each caller gets a grant of its own if the store gives only one token with each', async () => {
  const script = withScript();
  script.backend.onAcquire = (claim) => claim.grant({ fences: 1 });
  const sections = [1, 2, 3].map(() => begin(script.locks, 'k'));
  await script.clock.advance(0);
  for (const section of sections) await pass(script, section);
  expect(sections.every(({ state }) => state === 'fulfilled')).toBe(true);
  expect(script.backend.claims).toHaveLength(3);
});

test.each([
  ['1 s', '30s', 1_000],
  ['a tenth of the ttl', '4s', 400],
])('a grant is handed off for at most %s', async (_, ttl, window) => {
  const inTime = withScript();
  const [first, second] = await line(inTime, 2, { ttl });
  await inTime.clock.advance(window - 1);
  await pass(inTime, first!);
  expect(second!.isRunning).toBe(true);
  expect(inTime.backend.claims).toHaveLength(1);

  const late = withScript();
  const [early, next] = await line(late, 2, { ttl });
  await late.clock.advance(window);
  // The claim for the next waiter is sent while the first critical section is still running.
  expect(late.backend.commands).toEqual(['acquire nestlock:k', 'acquire nestlock:k']);
  await pass(late, early!);
  expect(next!.isRunning).toBe(false);
  expect(late.backend.commands.at(-1)).toBe('release nestlock:k');
});

test('the time limit for hand-offs counts from the grant, not from each turn', async () => {
  const script = withScript();
  const [first, second, third] = await line(script, 3);
  await script.clock.advance(600);
  await pass(script, first!);
  await script.clock.advance(600);
  await pass(script, second!);
  expect(third!.isRunning).toBe(false);
  expect(script.backend.lastGrant.outcomes).toHaveLength(1);
});

test('the time limit of a new grant applies even if the one before had a later limit', async () => {
  const script = withScript();
  const { clock, backend, locks } = script;
  const [first, second] = await line(script, 2);
  const third = begin(locks, 'k', { ttl: 1_000 });
  const fourth = begin(locks, 'k', { ttl: 1_000 });
  await pass(script, first!);
  expect(backend.lastClaim.claim).toMatchObject({ ttl: 1_000, fences: 33 });
  await pass(script, second!);
  backend.lastClaim.grant({ validUntil: clock.now() + 988 });
  await clock.advance(0);
  expect(third.isRunning).toBe(true);
  expect(backend.claims).toHaveLength(2);
  await clock.advance(100);
  expect(backend.claims).toHaveLength(3);
  expect(fourth.isRunning).toBe(false);
});

test.each([
  ['different ttls', {}, { ttl: '20s' }],
  ['different modes', {}, { mode: 'shared' }],
  ['mode: shared', { mode: 'shared' }, { mode: 'shared' }],
  ['permits', { permits: 1 }, { permits: 1 }],
] as const)('a grant is not handed off between callers with %s', async (_, one, other) => {
  const script = withScript();
  const { clock, backend, locks } = script;
  const holder = begin(locks, 'k', one);
  const next = begin(locks, 'k', other);
  backend.claims[0]!.grant({ fences: 10 });
  await clock.advance(0);
  await pass(script, holder);
  expect(next.isRunning).toBe(false);
  expect(backend.grants[0]!.outcomes).toHaveLength(1);
  backend.lastClaim.grant();
  await clock.advance(0);
  expect(next.isRunning).toBe(true);
});

test('a grant is not handed off past an earlier waiter of another mode', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2);
  const shared = begin(script.locks, 'k', { mode: 'shared' });
  const last = begin(script.locks, 'k');
  await pass(script, first!);
  await pass(script, second!);
  expect(last.isRunning).toBe(false);
  script.backend.lastClaim.grant();
  await script.clock.advance(0);
  expect(shared.isRunning).toBe(true);
});

test('a stolen lock is not handed off', async () => {
  const script = withScript();
  const lost = new AbortController();
  const { clock, backend, locks } = script;
  const [first, second] = [1, 2].map(() => begin(locks, 'k'));
  backend.lastClaim.grant({ fences: 2, lost: lost.signal });
  await clock.advance(10);
  lost.abort();
  expect(first!.lock.held).toBe(false);
  expect(backend.claims).toHaveLength(2); // the next waiter sends a claim immediately
  await pass(script, first!);
  expect(second!.state).toBe('pending');
  expect(second!.isRunning).toBe(false);
  backend.lastClaim.grant();
  await clock.advance(0);
  expect(second!.isRunning).toBe(true);
});

test('an expired lock is not handed off, even if no timer has fired yet', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2, { ttl: 100 });
  script.clock.stall(100);
  first!.finish();
  await script.clock.advance(0);
  expect(first!.error).toMatchObject({ code: 'LOCK_LOST' });
  expect(second!.state).toBe('pending');
  expect(second!.isRunning).toBe(false);
});

test('a lock whose maxHold has passed is not handed off', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2, { maxHold: 50 });
  await script.clock.advance(50);
  expect(first!.lock.held).toBe(false);
  await pass(script, first!);
  expect(second!.isRunning).toBe(false);
  expect(script.backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k', 'acquire nestlock:k']);
});

test('maxHold starts anew with each hand-off', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2, { maxHold: 200 });
  await script.clock.advance(150);
  await pass(script, first!);
  await script.clock.advance(199);
  expect(second!.lock.held).toBe(true);
  await script.clock.advance(1);
  expect(second!.lock.held).toBe(false);
});

test('a lock is handed off even if the section failed', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2);
  first!.fail(new Error('mine'));
  await script.clock.advance(0);
  expect(second!.isRunning).toBe(true);
});

test('a lease is still renewed after a hand-off', async () => {
  const script = withScript();
  script.backend.onRenew = (renewal) => renewal.confirm();
  const [first, second] = await line(script, 2);
  await script.clock.advance(900);
  await pass(script, first!);
  await script.clock.advance(5 * TTL);
  expect(second!.lock.held).toBe(true);
});

test('a loss after a hand-off aborts the signal of the present holder, not that of the one before', async () => {
  const script = withScript();
  const [first, second] = await line(script, 2);
  const { signal } = first!.lock;
  await pass(script, first!);
  const now = second!.lock.signal;
  script.backend.onRenew = (renewal) => renewal.answerWith(null);
  await script.clock.advance(TTL);
  expect([signal.aborted, now.aborted]).toEqual([false, true]);
  expect(first!.state).toBe('fulfilled');
});

test('a hand-off skips callers that gave up', async () => {
  const script = withScript();
  const { clock, locks } = script;
  const controller = new AbortController();
  const sections = [begin(locks, 'k'), begin(locks, 'k', { signal: controller.signal }), begin(locks, 'k')];
  script.backend.lastClaim.grant({ fences: 3 });
  await clock.advance(0);
  controller.abort();
  await pass(script, sections[0]!);
  expect(sections[1]!.state).toBe('rejected');
  expect(sections[2]!.isRunning).toBe(true);
  expect(script.backend.claims).toHaveLength(1);
});

test('events of each holder contain its own token', async () => {
  await recordEvents(async (events) => {
    const script = withScript();
    const sections = await line(script, 3);
    for (const section of sections) await pass(script, section);
    const { fence } = script.backend.lastGrant;
    const fences = (name: string) => events.filter(({ channel }) => channel === name).map((event) => event.fence);
    expect(fences('acquire')).toEqual([fence, fence + 1n, fence + 2n]);
    expect(fences('release')).toEqual([fence, fence + 1n, fence + 2n]);
  });
});

test('other processes get their turn between hand-offs (memory)', async () => {
  const { clock, backend, locks } = withMemory({ maxLocalHandoffs: 3 });
  const { locks: other } = withMemory({ backend });
  const order: string[] = [];
  const turn = (service: typeof locks, name: string) =>
    service.run('k', () => void order.push(name), { waitTimeout: '1h' });
  const holder = begin(locks, 'k');
  await clock.advance(0);
  const all = [
    ...Array.from({ length: 9 }, () => turn(locks, 'a')),
    ...Array.from({ length: 4 }, () => turn(other, 'b')),
  ];
  holder.finish();
  await clock.advance(5_000);
  await Promise.all(all);
  expect(order).toHaveLength(13);
  expect(order.join('')).not.toMatch(/a{5}.*b|b{5}.*a/);
});

test('no timer limits hand-offs while nobody waits', async () => {
  const { clock, backend, locks } = withScript();
  const controller = new AbortController();
  const holder = begin(locks, 'k');
  begin(locks, 'k', { signal: controller.signal });
  backend.lastClaim.grant({ fences: 2 });
  await clock.advance(0);
  controller.abort();
  await clock.advance(0);
  expect(holder.isRunning).toBe(true);
  expect(clock.pending).toBe(1); // only the lease renewal timer remains
});

test('no timer is left after the last hand-off', async () => {
  const script = withScript();
  const sections = await line(script, 4);
  for (const section of sections) await pass(script, section);
  await script.clock.advance(TTL);
  expect(script.clock.pending).toBe(0);
});

test('events name the caller that holds the lock, also after a hand-off, and so does the label in the store', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const pay = async (): Promise<void> => undefined;
  const refund = async (): Promise<void> => undefined;
  await recordEvents(async (events) => {
    const calls = [locks.run('k', pay), locks.run('k', pay), locks.run('k', refund)];
    calls.push(locks.run('k', pay, { label: 'ship' }), locks.run('k', refund, { label: 'ship' }));
    let isOver = false;
    void Promise.all(calls).then(() => (isOver = true));
    while (!isOver) await clock.advance(1);
    const names = events.flatMap(({ channel, name }) => (channel === 'acquire' ? [name] : []));
    expect(names).toEqual(['pay', 'pay', 'refund', 'ship', 'ship']);
  });
  expect(backend.claims.map(({ claim }) => claim.label!.split('/').at(-1))).toEqual(['pay', 'refund', 'ship']);
});

test('after a hand-off to another method with the same label, events have the name of that method', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const run = (template: string): Promise<void> =>
    runnerOf(locks).run({ key: 'k', fn: () => undefined, options: {}, method: { where: 'Orders.ship', template } });
  await recordEvents(async (events) => {
    const calls = [run('order:{id}'), run('order:{0}')];
    let isOver = false;
    void Promise.all(calls).then(() => (isOver = true));
    while (!isOver) await clock.advance(1);
    const names = events.flatMap(({ channel, name }) => (channel === 'contended' ? [] : [name]));
    expect(names).toEqual(['order:{id}', 'order:{id}', 'order:{0}', 'order:{0}']);
  });
  expect(backend.claims).toHaveLength(1);
});
