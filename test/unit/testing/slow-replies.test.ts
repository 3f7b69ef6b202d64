import { type Claim, provableUntil } from '../../../lib/core/backend';
import { lockBackendCases } from '../../../lib/testing';
import { type Change, memoryHarness } from '../../backends/memory/harness';
import { wrap } from './wrap-backend';

const SESSION_TIMEOUT = 3 * memoryHarness().ttl;
const REPLIES = ['a grant', 'a renewal', 'a grant after a wait'] as const;

describe.each([
  { store: 'leases', capabilities: ['acquire', 'leases'] as const, lifetimeOf: (claim: Claim) => claim.ttl },
  { store: 'sessions', capabilities: ['acquire'] as const, lifetimeOf: () => SESSION_TIMEOUT },
])('the conformance case for late replies, on a store with $store', ({ capabilities, lifetimeOf }) => {
  const { name, run } = lockBackendCases(capabilities).find(({ harnessMethod }) => harnessMethod === 'connectSlow')!;

  /** Creates a backend that counts the deadline of one kind of reply from that reply, and all others from their requests. */
  const countingFromReply = (wrong?: (typeof REPLIES)[number]): Change =>
    wrap((_, clock) => ({
      async acquire(claim, next) {
        const sentAt = clock.now();
        const grant = await next(claim);
        const reply = claim.wait ? 'a grant after a wait' : 'a grant';
        const start = reply === wrong ? clock.now() : sentAt;
        return grant && { ...grant, validUntil: provableUntil(start, lifetimeOf(claim)) };
      },
      async renew(grants, next) {
        const sentAt = clock.now();
        await next(grants);
        const start = wrong === 'a renewal' ? clock.now() : sentAt;
        return grants.map(({ claim }) => provableUntil(start, lifetimeOf(claim)));
      },
    }));

  let emitWarning: jest.SpyInstance;
  beforeEach(() => {
    emitWarning = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  });
  afterEach(() => emitWarning.mockRestore());

  test('passes a correct backend, without a warning', async () => {
    await run(memoryHarness(countingFromReply()));
    expect(emitWarning).not.toHaveBeenCalled();
  });

  test.each(REPLIES)('detects that the deadline of %s counts from the reply', async (reply) => {
    const harness = memoryHarness(countingFromReply(reply));
    await expect(run(harness)).rejects.toThrow(`expected the deadline of ${reply} to count from its request`);
  });

  test('detects a deadline from the reply that has twice the usual margin', async () => {
    const change = wrap((_, clock) => ({
      grant: (_inner, claim) => ({ validUntil: clock.now() + 0.98 * lifetimeOf(claim) }),
    }));
    await expect(run(memoryHarness(change))).rejects.toThrow('expected the deadline of a grant to count');
  });

  test('rejects a harness whose connectSlow() delays nothing', async () => {
    const harness = memoryHarness(countingFromReply());
    harness.connectSlow = () => harness.connect();
    await expect(run(harness)).rejects.toThrow('expected connectSlow() to delay replies by 100 ms, got 0 ms');
  });

  test('is reported as skipped for a harness without connectSlow()', async () => {
    const harness = memoryHarness();
    delete harness.connectSlow;

    await run(harness);

    expect(emitWarning).toHaveBeenCalledWith(
      expect.stringContaining(`Skipped the conformance case "${name}"`),
      expect.objectContaining({ code: 'NESTLOCK_SKIPPED_CASE' }),
    );
  });
});
