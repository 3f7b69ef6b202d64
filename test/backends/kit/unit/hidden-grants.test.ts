// A store may acquire a lock without reporting it, or keep refusing a statement. No request may outlive its call.
import type { OwnClaim } from '../../../../lib/core/claim';
import type { RunOptions } from '../../../../lib/core/options';
import { holdersOf } from '../../../../lib/backends/kit/lease/row';
import { Store } from './row-store';

const LATENCY = 10;
const MODES: [string, RunOptions][] = [
  ['an exclusive', {}],
  ['a shared', { permits: 3 }],
];

function storeWithTrigger(): Store {
  const store = new Store();
  store.hidesGrants = true;
  return store;
}

/** Starts a claim, and withdraws it after `ms`. Releases its lock if the claim was granted before. */
async function withdrawAfter(store: Store, ms: number, options: RunOptions): Promise<void> {
  let claim!: OwnClaim;
  const acquiring = store.process(LATENCY)(options, (created) => (claim = created));
  void acquiring.then((grant) => grant.release({ ok: true })).catch(() => undefined);
  await store.clock.advance(ms);
  claim.withdraw(new Error('withdrawn'));
}

async function expectNoMoreRequests(store: Store): Promise<void> {
  store.log.length = 0;
  await store.clock.advance(10_000);
  expect(store.log).toEqual([]);
}

describe.each(MODES)('%s claim whose grant is hidden', (_, options) => {
  test('gets the lock with a higher token and a provable deadline, and sends nothing after its release', async () => {
    const store = storeWithTrigger();
    const earlier = await store.hold();
    await store.timeOf(earlier.release({ ok: true }));

    const grant = await store.hold(options);
    const { expiresAt, now } = store.row;
    expect(holdersOf(store.row)).toHaveLength(1);
    expect(grant.fence).toBeGreaterThan(earlier.fence);
    expect(grant.validUntil - store.clock.now()).toBeLessThan((expiresAt - now) / 1_000);

    await store.timeOf(grant.release({ ok: true }));
    await expectNoMoreRequests(store);
  });

  test.each([5, 15, 25, 35, 45, 55, 65, 75, 85, 95])('leaves no holder if it is withdrawn after %d ms', async (ms) => {
    const store = storeWithTrigger();
    await withdrawAfter(store, ms, options);
    await store.clock.advance(1_000);
    expect(holdersOf(store.row)).toEqual([]);
    await expectNoMoreRequests(store);
  });

  test('is not granted while another claim holds the lock', async () => {
    const store = storeWithTrigger();
    await store.hold();
    expect(await store.timeOf(store.process(LATENCY)(options), 2_000)).toBe(Infinity);
  });
});

test('a distant claim whose grant is hidden gets a permit of a row that changes in every round trip', async () => {
  const store = new Store();
  for (const section of [5, 7, 9]) store.keepBusy(section, { permits: 50 });
  store.hidesGrants = true;
  expect(await store.timeOf(store.process(30)({ permits: 50 }))).toBeLessThan(400);
});

test('a shared claim whose statements have no effect is not granted, and stops when it is withdrawn', async () => {
  const store = storeWithTrigger();
  store.ignored.add('share').add('replace');
  await withdrawAfter(store, 1_000, { permits: 3 });
  expect(store.log.map(({ kind }) => kind)).not.toContain('amend'); // a granted claim would have been released

  await store.clock.advance(1_000);
  await expectNoMoreRequests(store);
});

test('a release that has no effect stops after the lease has expired', async () => {
  const store = new Store();
  const grant = await store.hold({ permits: 3, ttl: '8s' });
  store.ignored.add('amend');

  const error = grant.release({ ok: true }).catch((reason: unknown) => reason);
  await store.clock.advance(20_000);
  await expectNoMoreRequests(store);
  expect(await error).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});
