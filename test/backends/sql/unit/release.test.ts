import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import type { LeaseContext } from '../../../../lib/backends/kit/lease/statements';
import { asUnsent } from '../../../../lib/backends/kit/requests';
import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import { FakeClock } from '../../../../lib/testing';

const claim = { row: 'lease:k', holder: 'me', ttl: 1_000 } as RowClaim;

describe.each<[string, Error, 'lost' | 'released']>([
  ['was never sent', asUnsent(new Error('no connection')), 'lost'],
  ['was refused', Object.assign(new Error('read-only'), { isRefusal: true }), 'lost'],
  ['was not answered', new Error('connection lost'), 'released'],
])('a release that %s', (_, failure, answer) => {
  test(`answers "${answer}" if its retry finds no lock`, async () => {
    const clock = new FakeClock();
    let tries = 0;
    const release = async (): Promise<boolean> => {
      if (++tries === 1) throw failure;
      return false;
    };
    const context = {
      clock,
      tables: { use: (run: () => unknown) => run() },
      statements: { release },
      dialect: { isRefusal: (error: object) => 'isRefusal' in error },
    } as unknown as LeaseContext;
    const releasing = new LeaseStrategy(context).releases.release(claim);
    await clock.advance(200);
    expect(await releasing).toBe(answer);
  });
});
