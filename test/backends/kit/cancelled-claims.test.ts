// Many cancelled claims share their reads on each database, and their late acquisitions are still released.
import { randomUUID } from 'node:crypto';
import { Releases } from '../../../lib/backends/kit/lease/releases';
import type { LeaseRows } from '../../../lib/backends/kit/lease/rows';
import { SharedHolders } from '../../../lib/backends/kit/lease/shared-holders';
import type { RowClaim } from '../../../lib/backends/kit/row-names';
import { LockService } from '../../../lib/core/lock-service';
import { type Place, type Store, STORES } from '../../support/faults/stores';
import { rowsUsedBy } from '../../support/lease-rows';
import { makeBackend } from '../../support/processes/backend-choice';
import { until } from '../../support/servers/until';

const HOUR = 3_600_000;
const CLAIMS = 120;

function newClaim(): RowClaim {
  const holder = randomUUID();
  return { row: `lease:${holder}`, holder, mode: 'exclusive', ttl: HOUR, fences: 1, label: null } as RowClaim;
}

describe.each(['postgres-lease', 'mysql-lease', 'mongodb'] as const)('%s', (name) => {
  const store: Store = STORES[name];
  const it = store.isSkipped ? test.skip : test;
  let place: Place;
  let locks: LockService;
  let rows: LeaseRows;
  let releases: Releases | undefined;

  beforeAll(async () => {
    if (store.isSkipped) return;
    place = await store.start();
    const backend = makeBackend(store.connect(place, { ttl: HOUR, commandTimeout: 120_000 }));
    locks = new LockService({ backend, prefix: '' });
    rows = await rowsUsedBy(() => locks.run('first', () => undefined));
  });
  afterAll(async () => {
    await releases?.close();
    await locks?.close();
    await place?.stop();
  });

  const take = (claim: RowClaim) => rows.send((statements, database) => statements.take(database, claim, false));

  it('one read returns the holder of each existing row', async () => {
    const claims = Array.from({ length: CLAIMS }, newClaim);
    await Promise.all(claims.map(take));

    const found = await rows.send((statements, database) => statements.readAll(database, [...claims, newClaim()]));
    expect(found.size).toBe(CLAIMS);
    for (const { row, holder } of claims) expect(found.get(row)?.holder).toBe(holder);
  });

  it('a round reads the rows of many claims together, and releases the claims that were granted late', async () => {
    const readAll = jest.spyOn(rows.context.statements, 'readAll');
    const claims = Array.from({ length: CLAIMS }, newClaim);

    releases = new Releases(rows, new SharedHolders(rows));
    for (const claim of claims) releases.cancel(claim, Infinity);
    const isLargeRead = ([, requests]: (typeof readAll.mock.calls)[number]) => requests.length > CLAIMS / 2;
    await until('a read of most rows', () => readAll.mock.calls.some(isLargeRead));

    const tokens = await Promise.all(claims.map(take));
    expect(tokens).not.toContain(undefined);

    await until('the release of all claims', async () => {
      const found = await Promise.all(claims.map(({ row }) => rows.read(row)));
      return found.every(({ holder }) => holder === null);
    });
    readAll.mockRestore();
  });
});
