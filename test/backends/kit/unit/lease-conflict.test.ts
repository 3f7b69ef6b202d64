import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import type { LeaseRow } from '../../../../lib/backends/kit/lease/row';
import type { LeaseContext } from '../../../../lib/backends/kit/lease/statements';
import { noWakeups } from '../../../../lib/backends/kit/lease/wakeups';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { OwnClaim } from '../../../../lib/core/claim';
import { resolveCall, resolveSettings } from '../../../../lib/core/input/options';
import { FakeClock } from '../../../../lib/testing';

const EXPIRED = {
  name: 'lease:k',
  label: null,
  shared: {},
  stamp: null,
  awaited: false,
  now: 9,
  expiresAt: 1,
  fence: 7,
};

test.each<[string, Partial<LeaseRow>, boolean]>([
  ['is granted if the other write left the lock free', { awaited: true }, true],
  ['is refused if the other write acquired the lock', { holder: 'winner', expiresAt: 1e9 }, false],
])('a single attempt whose compare-and-set conflicts %s', async (_, change, isGranted) => {
  const clock = new FakeClock();
  let row: LeaseRow = { ...EXPIRED, holder: 'earlier' };
  const replace = jest.fn(async () => true);
  replace.mockImplementationOnce(async () => {
    row = { ...row, ...change };
    return false;
  });
  const context = {
    ...{ clock, timeouts: new Timeouts(clock), commandTimeout: 5_000 },
    statements: { take: async () => undefined, read: async () => row, replace },
    wakeups: noWakeups,
    dialect: { isRefusal: () => false, diagnose: () => undefined },
  } as unknown as LeaseContext;
  const claim = new OwnClaim('k', resolveCall('tryAcquire', {}, resolveSettings({})));
  expect((await new LeaseStrategy(context).acquire(claim)) !== null).toBe(isGranted);
});
