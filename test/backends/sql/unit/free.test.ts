import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import type { LeaseRow } from '../../../../lib/backends/kit/lease/row';
import type { LeaseContext } from '../../../../lib/backends/kit/lease/statements';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { FakeClock } from '../../../../lib/testing';

test('free() whose answer was lost does not end the lock of the next holder when it is repeated', async () => {
  const clock = new FakeClock();
  const held = { name: 'lease:k', label: null, shared: {}, stamp: null, awaited: false, now: 0, expiresAt: 1e9 };
  const released: string[] = [];
  let row: LeaseRow = { ...held, holder: 'first', fence: 7 };
  const release = async (_: unknown, { holder }: { holder: string }): Promise<boolean> => {
    released.push(holder);
    if (holder !== row.holder) return false;
    row = { ...held, holder: 'next', fence: 8 }; // a waiter has acquired the lock
    throw new Error('connection lost');
  };
  const context = {
    ...{ clock, timeouts: new Timeouts(clock), commandTimeout: 5_000 },
    tables: { use: (run: () => unknown) => run() },
    statements: { read: async () => row, release },
    dialect: { isRefusal: () => false, diagnose: () => undefined },
  } as unknown as LeaseContext;
  const freeing = new LeaseStrategy(context).free('k');
  await clock.advance(1_000);
  await expect(freeing).resolves.toBe(true);
  expect(released).toEqual(['first', 'first']);
});
