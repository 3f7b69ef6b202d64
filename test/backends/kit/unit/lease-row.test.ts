import {
  acquiredBy,
  holdersOf,
  type LeaseRow,
  markIdOf,
  resumedBy,
  sharedBy,
  stateOf,
  withoutEntries,
} from '../../../../lib/backends/kit/lease/row';
import type { RowClaim } from '../../../../lib/backends/kit/row-names';

const SECOND = 1_000_000;
const free: LeaseRow = {
  ...{ name: 'lease:k', holder: null, label: null, fence: 7, expiresAt: 0, shared: {}, stamp: null, awaited: false },
  now: 100 * SECOND,
};

function claimOf(holder: string, mode: RowClaim['mode'] = 'exclusive', permits = Infinity): RowClaim {
  return { row: 'lease:k', holder, mode, permits, ttl: 30_000, fences: 1, label: `label of ${holder}` };
}

/** Returns the row after the claims have acquired the lease one after the other. */
function heldBy(...claims: RowClaim[]): LeaseRow {
  return claims.reduce((row, claim) => acquiredBy(claim, row, 0)!, free);
}

/** Returns the row with a waiter's mark: an entry that records that the claim has been waiting for `waited` ms. */
function awaitedBy(claim: RowClaim, row: LeaseRow, waited: number): LeaseRow {
  const mark = [0, waited * 1_000 - row.now, claim.label, row.now + 5 * SECOND] as const;
  return { ...row, shared: { ...row.shared, [markIdOf(claim)]: mark } };
}

const later = (row: LeaseRow, seconds: number): LeaseRow => ({ ...row, now: row.now + seconds * SECOND });

test('an exclusive holder excludes all others until its time has passed', () => {
  const row = heldBy(claimOf('a'));
  expect(acquiredBy(claimOf('b'), row, 0)).toBeUndefined();
  expect(acquiredBy(claimOf('b', 'shared'), row, 0)).toBeUndefined();
  expect(acquiredBy(claimOf('a'), row, 0)).toMatchObject({ holder: 'a' });
  expect(acquiredBy(claimOf('b'), later(row, 30), 0)).toMatchObject({ holder: 'b', fence: 130 * SECOND });
});

test('the lowest limit of all shared holders counts', () => {
  const row = heldBy(claimOf('a', 'shared', 3), claimOf('b', 'shared', 2));
  expect(acquiredBy(claimOf('c', 'shared', 5), row, 0)).toBeUndefined();
  expect(acquiredBy(claimOf('c', 'shared', 5), withoutEntries(row, ['b']), 0)).toBeDefined();
  expect(acquiredBy(claimOf('c'), row, 0)).toBeUndefined();
});

test('a batch of readers gets increasing tokens, up to the lowest limit, and a retry needs no permit', () => {
  const permits = { a: 5, b: 3, c: 2, d: 9, e: 9 };
  const readers = (['a', 'b', 'c', 'd', 'e', 'a'] as const).map((id) => ({
    claim: claimOf(id, 'shared', permits[id]),
    waited: 0,
  }));
  const { row, results } = sharedBy(free, readers);
  const first = BigInt(free.now);
  expect(results).toEqual([first, first + 1n, undefined, first + 2n, undefined, first + 3n]);
  expect(holdersOf(row)).toEqual(['a', 'b', 'd']);
  expect(sharedBy(heldBy(claimOf('writer')), readers).results).toEqual(readers.map(() => undefined));
});

test('a reader waits behind a writer that came earlier, not behind one that came later', () => {
  const row = awaitedBy(claimOf('writer'), heldBy(claimOf('a', 'shared')), 2_000);
  expect(acquiredBy(claimOf('late', 'shared'), row, 1_000)).toBeUndefined();
  expect(acquiredBy(claimOf('early', 'shared'), row, 3_000)).toBeDefined();
  expect(acquiredBy(claimOf('late', 'shared'), later(row, 6), 7_000)).toBeDefined(); // the writer's mark expired after 5 s
  expect(stateOf(row)).toMatchObject({ holders: [{ label: 'label of a' }], waiters: 1 });
});

test("a reader's mark reserves one permit, grants nothing, and is removed with the grant", () => {
  const [holder, waiter, late] = ['a', 'waiter', 'late'].map((id) => claimOf(id, 'shared', 2));
  const row = awaitedBy(waiter!, heldBy(holder!), 2_000);
  expect(acquiredBy(late!, row, 0)).toBeUndefined();
  expect(acquiredBy(claimOf('unlimited', 'shared'), awaitedBy(waiter!, free, 2_000), 0)).toBeDefined();
  expect(Object.keys(acquiredBy(waiter!, row, 1_999)!.shared)).toEqual(['a', 'waiter']);
  expect(acquiredBy(waiter!, awaitedBy(waiter!, heldBy(holder!, late!), 2_000), 2_000)).toBeUndefined();
});

test('a lock is resumed with the token of the claim, once', () => {
  const row = heldBy(claimOf('5b1c0000-0000-0000-0000-000000000001'));
  const next = { ...claimOf('5b1c0000-0000-0000-0000-000000000002'), fence: BigInt(row.fence) + 5n };
  const resumed = resumedBy(next, row)!;
  expect(resumed).toMatchObject({ holder: next.holder, fence: row.fence + 5 });
  expect(resumedBy({ ...next, holder: '5b1c0000-0000-0000-0000-000000000003' }, resumed)).toBeUndefined();
  expect(resumedBy({ ...next, ttl: 60_000 }, resumed)).toEqual({ ...resumed, expiresAt: row.now + 60 * SECOND });
});

test('a lock that is resumed has another holder, and a greater token', () => {
  const row = heldBy(claimOf('5b1c0000-0000-0000-0000-000000000001'));
  const next = claimOf('5b1c0000-0000-0000-0000-000000000002');
  expect(resumedBy(next, row)).toMatchObject({ holder: next.holder, fence: row.fence + 1 });
  expect(resumedBy(claimOf('another-family-0000-0000-000000000002'), row)).toBeUndefined();
  expect(resumedBy(next, { ...row, now: row.expiresAt })).toBeUndefined(); // the lease has expired
});

test('the holders of a row exclude waiters, removed entries and expired ones', () => {
  expect(holdersOf(heldBy(claimOf('a')))).toEqual(['a']);
  const shared = heldBy(claimOf('a', 'shared'), claimOf('b', 'shared'));
  const more = acquiredBy(claimOf('c', 'shared'), awaitedBy(claimOf('writer'), shared, 0), 5_000)!;
  expect(holdersOf(shared)).toEqual(['a', 'b']);
  expect(holdersOf(withoutEntries(more, ['a', 'b']))).toEqual(['c']);
  expect(holdersOf(later(shared, 30))).toEqual([]);
});
