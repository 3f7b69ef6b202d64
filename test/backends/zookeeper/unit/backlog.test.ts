// The timing rules of the backlog, with the default options: 2 s for a command, and a heartbeat every 1.67 s.
// ../many-keys.test.ts uses real servers.
import { setMaxListeners } from 'node:events';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { Addresses } from '../../../../lib/backends/zookeeper/addresses';
import { Attempt, type AttemptContext } from '../../../../lib/backends/zookeeper/attempt';
import type { ClaimNode } from '../../../../lib/backends/zookeeper/claim-node';
import { Code } from '../../../../lib/backends/zookeeper/client';
import { OperatorCalls } from '../../../../lib/backends/zookeeper/operator-calls';
import { resolveZooKeeperOptions } from '../../../../lib/backends/zookeeper/options';
import { Sessions } from '../../../../lib/backends/zookeeper/sessions';
import type { Claim, LockBackend } from '../../../../lib/core/backend';
import { LockService } from '../../../../lib/core/lock-service';
import type { RunOptions } from '../../../../lib/core/options';
import { nextIteration } from '../../../../lib/core/runtime/next-iteration';
import { FakeClock } from '../../../../lib/testing';
import { SlowServer } from './slow-server';

jest.mock('node:dns/promises', () => ({ lookup: async (address: string) => [{ address }] }));

const IN_BACKLOG = "in this process's backlog of ZooKeeper requests";
/** The name of a node of another process, without its number. */
const OTHER_HOLDER = '_c_f3c4b1f0-0000-4000-8000-000000000000-__WRIT__';

interface Outcome {
  readonly key: string;
  /** How long the call took to start its critical section or to fail, in ms. */
  readonly took: number;
  readonly error?: Error;
}

/** Opens a service on a server that needs 1 ms for a request, and thus 4 ms for a lock. */
async function open({ wrap = (claim: Claim): Claim => claim, sessionTimeout = 10_000, keyLength = 0 } = {}) {
  const clock = new FakeClock();
  const server = new SlowServer(clock);
  const settings = resolveZooKeeperOptions({ connect: 'zk1', sessionTimeout });
  const sessions = new Sessions(server.Driver, settings, clock);
  const timeouts = new Timeouts(clock);
  const remove = (node: ClaimNode) => node.remove().catch(() => undefined);
  const store: AttemptContext = {
    ...{ clock, timeouts, sessions, settings },
    isNew: () => true,
    cancel(node) {
      if (node.name) void remove(node);
    },
    async release(grant) {
      grant.end();
      await remove(grant.node);
      return 'released';
    },
  };
  const backend: LockBackend = {
    name: 'zookeeper',
    clock,
    acquire: (claim) => new Attempt(store, wrap(claim)).result,
    async renew(grants) {
      const validUntil = await sessions.current.renew();
      return grants.map(() => validUntil);
    },
  };
  const locks = new LockService({ backend, prefix: '', warn: () => undefined });
  await clock.advance(10_000);

  const outcomes: Outcome[] = [];
  let keyCount = 0;

  /** Starts calls on the new keys "0", "1" and so on. */
  function start(count: number, options: RunOptions = {}, work = (): unknown => undefined): void {
    const since = clock.now();
    for (let i = 0; i < count; i++) {
      const key = String(keyCount++).padStart(keyLength, '0');
      const section = () => {
        outcomes.push({ key, took: clock.now() - since });
        return work();
      };
      locks
        .run(key, section, options)
        .catch((error: Error) => outcomes.push({ key, took: clock.now() - since, error }));
    }
  }

  const served = () => outcomes.filter(({ error }) => !error);
  const failed = () => outcomes.filter(({ error }) => error);
  const operator = new OperatorCalls(sessions, settings, clock, timeouts);
  return { clock, server, sessions, locks, operator, start, served, failed };
}

type Scene = Awaited<ReturnType<typeof open>>;

/** Advances the clock until the server receives a heartbeat. */
async function untilHeartbeat({ clock, server }: Scene): Promise<void> {
  const before = server.heartbeats;
  while (server.heartbeats === before) await clock.advance(1);
}

/** Returns the distinct messages of the failures, with "N" in place of each duration. */
const messagesOf = (outcomes: readonly Outcome[]) => [
  ...new Set(outcomes.map(({ error }) => error!.message.replace(/for \d+ ms/, 'for N ms'))),
];
const longestOf = (outcomes: readonly Outcome[]) => Math.max(...outcomes.map(({ took }) => took));
const shortestOf = (outcomes: readonly Outcome[]) => Math.min(...outcomes.map(({ took }) => took));
const forever = () => new Promise(() => undefined);

beforeEach(() => void jest.spyOn(Addresses.prototype, 'selectResponsive').mockImplementation(forever as never));
afterEach(() => void jest.restoreAllMocks());

describe('a burst that needs four times commandTimeout', () => {
  it('is served, and costs no held lock', async () => {
    const { clock, server, locks, start, served, failed } = await open();
    const acquiring = locks.acquire('held');
    await clock.advance(100);

    start(2_000);
    await clock.advance(20_000);

    expect([served().length, failed()]).toEqual([2_000, []]);
    expect(longestOf(served())).toBeGreaterThan(7_000);
    expect(server.mostUnanswered).toBeLessThan(510);
    expect((await acquiring).held).toBe(true);
  });

  it('is served first in, first out, also beside later calls', async () => {
    const { clock, start, served } = await open();
    start(1_500);
    for (let i = 0; i < 500; i++) {
      await clock.advance(10);
      start(1);
    }
    await clock.advance(10_000);

    expect(served().map(({ key }) => Number(key))).toEqual([...Array(2_000).keys()]);
  });

  it('is served although many of its calls are cancelled', async () => {
    const { clock, start, served } = await open();
    const controller = new AbortController();
    setMaxListeners(0, controller.signal);
    start(1_000, { signal: controller.signal });
    start(2_000);
    await clock.advance(0);

    controller.abort();
    await clock.advance(10_000);

    expect(served()).toHaveLength(2_000);
  });

  it('is served through a backend that copies the claims', async () => {
    const { clock, start, served } = await open({ wrap: (claim) => ({ ...claim, signal: claim.signal }) });
    start(2_000);
    await clock.advance(10_000);

    expect(served()).toHaveLength(2_000);
  });
});

describe('the limit of the wait in the backlog', () => {
  it.each([
    [0, 4_000],
    [1_000, 4_000],
    [6_000, 6_000],
  ])('with a waitTimeout of %i ms is %i ms, and the error names the backlog', async (waitTimeout, limit) => {
    const { clock, start, served, failed } = await open();
    start(2_000, { waitTimeout });
    await clock.advance(10_000);

    expect(served().length).toBeGreaterThan(limit / 4);
    expect(served().length + failed().length).toBe(2_000);
    expect(shortestOf(failed())).toBeGreaterThanOrEqual(limit);
    expect(longestOf(failed())).toBeLessThanOrEqual(limit + 100);
    expect(failed()[0]!.error).toMatchObject({ name: 'LockUnavailableError' });
    expect(messagesOf(failed())).toEqual([
      `The lock could not be acquired: The request waited for N ms ${IN_BACKLOG}. ` +
        'If ZooKeeper is healthy, start fewer locked calls at a time, for example 50.',
    ]);
  });

  it('leaves time for the replies, so that calls are still served at twice the capacity', async () => {
    const { clock, start, served, failed } = await open();
    const overloadFor = async (ms: number): Promise<void> => {
      for (let time = 0; time < ms; time += 20) {
        start(10, { waitTimeout: 0 });
        await clock.advance(20);
      }
    };

    await overloadFor(10_000);
    const servedBefore = served().length;
    await overloadFor(4_000);

    expect(served().length - servedBefore).toBeGreaterThan(950);
    expect(failed().length).toBeGreaterThan(1_000);
    expect(longestOf(failed())).toBeLessThanOrEqual(4_100);
  });
});

describe('extra time', () => {
  it('ends commandTimeout after the last reply, and the error then blames ZooKeeper', async () => {
    const scene = await open();
    const { clock, server, start, failed } = scene;
    start(3_000, { waitTimeout: '1m' });
    await clock.advance(2_000);
    await untilHeartbeat(scene);
    await clock.advance(700);

    server.requestTime = Infinity;
    await clock.advance(1_900);
    expect(failed()).toEqual([]);
    await clock.advance(200);

    expect(failed().length).toBeGreaterThan(1_500);
    expect(messagesOf(failed())).toEqual(['The lock could not be acquired: ZooKeeper did not answer within 2000 ms.']);
  });

  it('is not prolonged by requests that the client fails by itself', async () => {
    const { clock, server, start, served, failed } = await open();
    start(3_000, { waitTimeout: '1m' });
    await clock.advance(3_000);

    server.code = Code.connectionLoss;
    await clock.advance(2_200);

    expect(served().length + failed().length).toBe(3_000);
    expect(messagesOf(failed())).toEqual([expect.not.stringContaining(IN_BACKLOG)]);
  });

  it('is not given without a backlog', async () => {
    const { clock, server, start, failed } = await open();
    server.requestTime = 900;
    start(1);
    await clock.advance(2_000);

    expect(failed()).toMatchObject([{ took: 2_000, error: { message: expect.stringContaining('did not answer') } }]);
  });

  it('lasts until the replies to the last claims, although the backlog is empty by then', async () => {
    const { clock, server, start, served } = await open({ sessionTimeout: 40_000 });
    server.requestTime = 6; // 500 requests take 3 s
    start(300);
    await clock.advance(10_000);

    expect(served()).toHaveLength(300);
  });

  it('survives a blocked event loop', async () => {
    const scene = await open();
    const { clock, start, served } = scene;
    start(1_500);
    await clock.advance(2_000);
    await untilHeartbeat(scene);
    await clock.advance(700);

    clock.stall(2_100);
    await clock.advance(10_000);

    expect(served()).toHaveLength(1_500);
  });

  it('ends as soon as a heartbeat is late, so that a held lock is kept', async () => {
    const scene = await open();
    const { clock, server, locks, start, served, failed } = scene;
    const acquiring = locks.acquire('held');
    start(2_000, { waitTimeout: '1m' });
    await clock.advance(2_000);
    await untilHeartbeat(scene);

    server.requestTime = 5; // as with critical sections that compute for 20 ms
    await clock.advance(1_800);
    expect(served().length + failed().length).toBe(2_000);
    expect(messagesOf(failed())).toEqual([expect.stringContaining("and the session's heartbeats are slow")]);

    await clock.advance(20_000);
    expect((await acquiring).held).toBe(true);
  });

  it('is not given after a slow heartbeat, until the next one is fast', async () => {
    const scene = await open();
    const { clock, server, start, served, failed } = scene;
    await untilHeartbeat(scene);
    start(1_000);
    server.requestTime = Infinity;
    await clock.advance(1_800);

    server.requestTime = 1;
    await clock.advance(200);
    expect(served().length + failed().length).toBe(1_000);
    expect(messagesOf(failed())).toEqual([expect.stringContaining('heartbeats are slow')]);

    await clock.advance(2_000);
    const failedBefore = failed().length;
    start(1_000);
    await clock.advance(10_000);
    expect(failed()).toHaveLength(failedBefore);
  });
});

describe('with keys of which the session has room for 1,304', () => {
  const keyLength = 1_000;

  it('a burst of short calls is served, because claims in the backlog take no room', async () => {
    const { clock, start, served } = await open({ keyLength });
    start(2_000);
    await clock.advance(10_000);

    expect(served()).toHaveLength(2_000);
  });

  it('all claims in the backlog are refused as soon as the session is full', async () => {
    const { clock, start, served, failed } = await open({ keyLength });
    start(4_000, { waitTimeout: '1m' }, forever);
    await clock.advance(6_000);
    await nextIteration();

    expect([served().length, failed().length]).toEqual([1_304, 2_696]);
    expect(messagesOf(failed())).toEqual([expect.stringContaining('session of this process is full')]);
  });

  it('a new claim is refused without a wait in the backlog if the session is full', async () => {
    const { clock, sessions, start, failed } = await open({ keyLength });
    start(1_304, {}, forever);
    await clock.advance(6_000);

    jest.spyOn(sessions.current.backlog, 'isFull', 'get').mockReturnValue(true);
    start(1);
    await clock.advance(0);
    await nextIteration();

    expect(messagesOf(failed())).toEqual([expect.stringContaining('session of this process is full')]);
  });
});

it('a burst that finds the connection broken still waits in the backlog of the next connection', async () => {
  const { clock, server, start, served } = await open();
  server.isBroken = true;
  start(2_000);
  await clock.advance(10_000);

  expect(served()).toHaveLength(2_000);
  expect(server.mostUnanswered).toBeLessThan(510);
});

it('after a reconnection, the claims whose nodes may exist do not wait behind the backlog', async () => {
  const { clock, server, start, served } = await open();
  start(2_000);
  await clock.advance(1_000);
  const firstUnserved = served().length;

  server.isBroken = true;
  await clock.advance(2_000);

  const keys = served().map(({ key }) => Number(key));
  expect(keys).toContain(firstUnserved + 50);
  expect(keys.length).toBeLessThan(1_000);
});

it('a steady stream of inspections does not keep claims in the backlog', async () => {
  const { clock, server, operator, start, served } = await open();
  server.requestTime = 0.2;
  server.createSequential(`/nestlock/seat/${OTHER_HOLDER}`);
  const end = clock.now() + 3_000;
  const inspectInLoop = async (): Promise<void> => {
    while (clock.now() < end) await operator.inspect('seat');
  };
  const loops = Array.from({ length: 1_200 }, inspectInLoop);

  for (let i = 0; i < 20; i++) {
    await clock.advance(100);
    start(1);
  }
  await clock.advance(2_000);
  await Promise.all(loops);

  expect(served()).toHaveLength(20);
  expect(longestOf(served())).toBeLessThan(300);
});
