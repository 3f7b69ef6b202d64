import { Attempt, type AttemptContext } from '../../../../lib/backends/zookeeper/attempt';
import { Backlog } from '../../../../lib/backends/zookeeper/backlog';
import { NodeBudget } from '../../../../lib/backends/zookeeper/node-budget';
import { resolveZooKeeperOptions } from '../../../../lib/backends/zookeeper/options';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import type { Claim } from '../../../../lib/core/backend';
import { FakeClock } from '../../../../lib/testing';
import { track } from '../../../unit/support';

const SESSION = 10_000;

/** Starts a claim on a free lock, in a session that counts as alive only after `heartbeats` renewals. */
function scene(heartbeats: number, { zxid = 7, fences = 1, grants = 0 } = {}) {
  const clock = new FakeClock();
  const created: string[] = [];
  const requests = {
    async create(path: string) {
      created.push(`${path.split('/').at(-1)}0000000001`);
      return `/nestlock/k/${created[0]}`;
    },
    unanswered: 0,
    isOver: false,
    sharedChildren: async () => ({ names: created, zxid, grants }),
  };
  let renewals = 0;
  const session = {
    isUsable: true,
    isOver: false,
    timeout: SESSION,
    grants: new Set(),
    budget: new NodeBudget(),
    isHeartbeatSlow: false,
    requests,
    validUntil: -1,
    async renew() {
      if (++renewals >= heartbeats) session.validUntil = clock.now() + SESSION;
      return session.validUntil;
    },
  };
  Object.assign(session, { backlog: new Backlog(session, 2_000, clock) });
  const context = {
    clock,
    timeouts: new Timeouts(clock),
    settings: resolveZooKeeperOptions({ connect: 'localhost:2181', commandTimeout: '2s' }),
    sessions: { current: session, isClosed: false, onChange() {}, offChange() {} },
    isNew: () => false,
    cancel: jest.fn(),
  } as unknown as AttemptContext;
  const claim: Claim = {
    ...{ key: 'k', holder: 'f3c4b1f0-0000-4000-8000-000000000000', mode: 'exclusive', permits: 1, ttl: SESSION },
    ...{ fences, wait: true, signal: new AbortController().signal, contended() {} },
  };
  return { clock, result: track(new Attempt(context, claim).result) };
}

test('a claim is granted only when heartbeats have proven that its session is alive', async () => {
  const { clock, result } = scene(3);
  await clock.advance(0);
  expect(result.state).toBe('pending');
  await clock.advance(SESSION / 10);
  expect(result.value).toMatchObject({ validUntil: clock.now() + SESSION });
});

test.each([1_023, 1_024, 5_000])(
  'the tokens of a listing end below those of the next one, after %d grants',
  async (grants) => {
    const [first, next] = [scene(1, { zxid: 7, fences: 1_000, grants }), scene(1, { zxid: 8 })];
    await Promise.all([first.clock.advance(0), next.clock.advance(0)]);
    const { fence, fences } = first.result.value as { fence: bigint; fences: number };
    expect(fences).toBeGreaterThan(0);
    expect(next.result.value?.fence).toBeGreaterThanOrEqual(fence + BigInt(fences));
  },
);

test('a claim rejects if its session cannot be renewed in time, and the error says so', async () => {
  const { clock, result } = scene(Infinity);
  await clock.advance(2_000);
  expect(result.error).toMatchObject({
    name: 'LockUnavailableError',
    message: 'The session with ZooKeeper could not be renewed within 2000 ms.',
  });
  await clock.advance(SESSION);
  expect(clock.pending).toBe(0);
});

test('the fencing tokens of a grant end below those of the next transaction', async () => {
  const [first, next] = [scene(1, { zxid: 7, fences: 1_000 }), scene(1, { zxid: 8 })];
  await Promise.all([first.clock.advance(0), next.clock.advance(0)]);
  const { fence, fences } = first.result.value as { fence: bigint; fences: number };
  expect(fences).toBe(1_000);
  expect(next.result.value?.fence).toBeGreaterThanOrEqual(fence + BigInt(fences));
});
