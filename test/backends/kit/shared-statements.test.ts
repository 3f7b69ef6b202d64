// Compares each database's conditional lease statements with their specification, on random rows.
import { randomUUID } from 'node:crypto';
import { acquiredBy, type Entry, type LeaseRow, limitOf, withoutEntries } from '../../../lib/backends/kit/lease/row';
import type { LeaseRows } from '../../../lib/backends/kit/lease/rows';
import type { Share } from '../../../lib/backends/kit/lease/statements';
import type { RowClaim } from '../../../lib/backends/kit/row-names';
import { LockService } from '../../../lib/core/lock-service';
import { type Place, type Store, STORES } from '../../support/faults/stores';
import { afterAmend, afterShare, afterTakeReleased } from '../../support/lease-model';
import { rowsUsedBy } from '../../support/lease-rows';
import { makeBackend } from '../../support/processes/backend-choice';
import { startMariaDb } from '../../support/servers/mariadb';
import { Random } from '../../tools/chaos/random';

/** All times are whole hours from now, so that the results do not depend on the speed of the machine. */
const HOUR = 3_600_000;
const hours = (count: number): number => count * HOUR * 1_000;
const IDS = Array.from({ length: 6 }, () => randomUUID());

function randomRow(empty: LeaseRow, random: Random): LeaseRow {
  const time = (): number => empty.now + hours(random.pick([-1, 1, 1, 3]));
  const holder = random.chance(20) ? randomUUID() : null;
  const shared: Record<string, Entry> = {};
  for (const id of IDS) {
    if (!holder && random.chance(40))
      shared[id] = [time(), random.pick([3, 5, 2 ** 31 - 1]), random.pick([null, '$x'])];
    else if (random.chance(12)) shared[random.pick([id, `${id}:reader`])] = [0, -empty.now, null, time()];
  }
  const row = { ...empty, holder, shared, fence: random.pick([7, time()]), expiresAt: time() };
  return withoutEntries(row, []); // computes the expiry from the shared holders
}

/** A claim that already has an entry gets the longer ttl, because a retry never shortens its lease. */
function randomShare({ name: row, shared }: LeaseRow, random: Random): Share {
  const claims = [...new Set([random.pick(IDS), ...IDS.filter(() => random.chance(10))])]
    .slice(0, 2)
    .map((holder): RowClaim => ({
      ...{
        row,
        holder,
        mode: 'shared',
        permits: random.pick([3, 4, Infinity]),
        ttl: (holder in shared ? 4 : 2) * HOUR,
      },
      ...{ fences: 1, label: random.pick([null, '$2?']) },
    }));
  const [needed, limit] = [claims.length + random.between(0, 1), Math.min(...claims.map(limitOf))];
  return { row, claims, needed, limit, yields: random.chance(50), fences: claims.length + random.between(0, 2) };
}

describe.each(['postgres-lease', 'mysql-lease', 'mongodb'] as const)('%s', (name) => {
  const store: Store = STORES[name];
  const it = store.isSkipped ? test.skip : test;
  let place: Place;
  let locks: LockService;
  let rows: LeaseRows;

  beforeAll(async () => {
    if (store.isSkipped) return;
    // MariaDB documents `group_concat_max_len` as a limit for JSON aggregates too.
    place = await (name === 'mysql-lease' ? startMariaDb({ conf: ['group_concat_max_len=1024'] }) : store.start());
    locks = new LockService({ backend: makeBackend(store.connect(place, { ttl: HOUR, commandTimeout: 60_000 })) });
    rows = await rowsUsedBy(() => locks.run('first', () => undefined));
  });
  afterAll(async () => {
    await locks?.close();
    await place?.stop();
  });

  /** Runs a statement on 300 random rows, and expects the row of the specification. Both outcomes must be frequent. */
  async function compare(run: (before: LeaseRow, random: Random) => Promise<LeaseRow | undefined>): Promise<void> {
    const random = new Random(1);
    let accepted = 0;
    for (let i = 0; i < 300; i++) {
      const empty = await rows.read(`lease:${randomUUID()}`);
      if (i % 20 > 0) await rows.replace(empty, randomRow(empty, random));
      const before = await rows.read(empty.name);
      const expected = await run(before, random);
      const inHours = (time = 0): number => time && Math.round((time - before.now) / hours(1)) + 10;
      const view = ({ holder, label, fence, expiresAt, shared }: LeaseRow) => ({
        ...{ i, holder, label, fence: inHours(fence), expiresAt: inHours(expiresAt) },
        shared: Object.entries(shared)
          .map(([id, [ends, ...rest]]) => [id, inHours(ends), ...rest])
          .sort(),
      });
      expect(view(await rows.read(empty.name))).toEqual(view(expected ?? before));
      accepted += Number(expected !== undefined);
    }
    expect(Math.min(accepted, 300 - accepted)).toBeGreaterThan(50);
  }

  it('share', () =>
    compare(async (before, random) => {
      const share = randomShare(before, random);
      const expected = afterShare(before, share);
      const first = await rows.send((statements, database) => statements.share(database, share));
      const { fence } = await rows.read(before.name);
      expect(first).toBe(expected && BigInt(fence - share.fences + 1));
      expect(first ?? Infinity).toBeGreaterThan(before.fence);
      return expected;
    }));

  it.each([undefined, 2 * HOUR])('amend with the ttl %p', (ttl) =>
    compare(async (before, random) => {
      const present = Object.keys(before.shared).filter((id) => ttl === undefined || before.shared[id]![1] > 0);
      const ids = present.filter(() => random.chance(60));
      if (ids.length === 0 || random.chance(20)) ids.push(randomUUID());
      const expected = afterAmend(before, ids, ttl);
      const isDone = await rows.send((statements, database) => statements.amend(database, before.name, ids, ttl));
      expect(isDone).toBe(expected !== undefined);
      return expected;
    }),
  );

  describe('takeReleased', () => {
    const [holder, other, expired, late] = IDS as [string, string, string, string];
    const markIn = ({ now }: LeaseRow, ends = 1): Entry => [0, -now, null, now + hours(ends)];

    /** Reads a released row with marks, applies `change` in the database, and then sends the statement. */
    async function takeAfter(change: (row: LeaseRow) => Partial<LeaseRow>) {
      const empty = await rows.read(`lease:${randomUUID()}`);
      const shared = { [holder]: markIn(empty), [other]: markIn(empty), [expired]: markIn(empty, -1) };
      await rows.replace(empty, { ...empty, fence: 7, shared });
      const before = await rows.read(empty.name);
      await rows.replace(before, { ...before, ...change(before) });
      const changed = await rows.read(empty.name);

      const claim: RowClaim = {
        row: empty.name,
        holder,
        mode: 'exclusive',
        permits: 1,
        ttl: HOUR,
        fences: 3,
        label: '$2?',
      };
      const taken = acquiredBy(claim, before, 0)!;
      const isTaken = await rows.send((statements, database) => statements.takeReleased(database, before, taken));

      const after = await rows.read(empty.name);
      const expected = afterTakeReleased(changed, before, taken) ?? changed;
      expect(after).toEqual({ ...expected, now: after.now, stamp: after.stamp, readAt: after.readAt });
      return { isTaken, changed, after };
    }

    it('keeps a mark that was added after the read, and makes earlier reads obsolete', async () => {
      const { isTaken, changed, after } = await takeAfter((row) => ({
        shared: { ...row.shared, [late]: markIn(row) },
      }));
      expect(isTaken).toBe(true);
      expect(Object.keys(after.shared).sort()).toEqual([other, late].sort());
      expect(await rows.replace(changed, changed)).toBe(false);
    });

    it('leaves a row without marks that one statement can acquire again', async () => {
      const { after } = await takeAfter((row) => ({ shared: { [holder]: markIn(row) } }));
      await rows.release({ row: after.name, holder });
      const claim: RowClaim = {
        row: after.name,
        holder: late,
        mode: 'exclusive',
        permits: 1,
        ttl: HOUR,
        fences: 1,
        label: null,
      };
      expect(await rows.take(claim, true, () => undefined)).toBeGreaterThan(after.fence);
    });

    it.each<[string, (row: LeaseRow) => Partial<LeaseRow>]>([
      ['was acquired and released after the read', ({ now }) => ({ fence: now + hours(1) })],
      [
        'is held again, since a failover has lost the release',
        ({ now }) => ({ holder: late, expiresAt: now + hours(1) }),
      ],
    ])('refuses a row that %s', async (_, change) => {
      const { isTaken } = await takeAfter(change);
      expect(isTaken).toBe(false);
    });
  });

  it('3,000 readers with long labels join, renew and leave with a few statements', async () => {
    const send = jest.spyOn(rows, 'send');
    const options = { mode: 'shared', label: 'x'.repeat(250), ttl: HOUR, waitTimeout: HOUR } as const;
    const held = await Promise.all(Array.from({ length: 3_000 }, () => locks.acquire('many', options)));
    const ids = Object.keys((await rows.read('lease:nestlock:many')).shared);
    expect(ids).toHaveLength(3_000);
    expect(await rows.send((statements, db) => statements.amend(db, 'lease:nestlock:many', ids, HOUR))).toBe(true);
    await Promise.all(held.map((lock) => lock.release()));
    expect(await rows.read('lease:nestlock:many')).toMatchObject({ shared: {}, expiresAt: 0 });
    expect(send.mock.calls.length).toBeLessThan(12);
  });
});
