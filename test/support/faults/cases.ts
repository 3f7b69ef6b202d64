import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import { systemClock } from '../../../lib/core/runtime/clock';
import { checkExclusion } from '../processes/check-exclusion';
import { wrongClock } from '../servers/clock';
import { until } from '../servers/until';
import { IS_MAIN_RUN } from '../tier';
import { acquireInPhases, keysFor } from './renewal-cycle';
import { type Case, expectNoOverlap, LONG, SHORT } from './scenario';

const HOUR = 3_600_000;
/** The time between two renewals of a lock with the `SHORT` ttl, in ms. Some backends renew more often. */
const CYCLE = SHORT / 3;
const LOST = { held: false, remaining: 0, error: 'LockLostError' };
const UNAVAILABLE = { name: 'LockUnavailableError' };

/** Faults of callers and their connections. They do not affect the server, so these cases run concurrently. */
export const CALLER_FAULTS: readonly Case[] = [
  {
    name: 'the holder is killed: the next waiter gets the lock, with a greater token',
    async play(scenario) {
      const { key, store } = scenario;
      // If the store releases a lock when its holder dies, use a long ttl to rule out expiry. Other stores need the ttl to expire.
      const ttl = store.endsWithHolder ? LONG : SHORT;
      const [holder, next] = await Promise.all([scenario.worker({ ttl }), scenario.service()]);
      const token = await until('a lock', () => holder.ask('acquire', key, {}));
      const waiting = next.acquire(key);
      await scenario.waiting();
      await holder.kill();
      const lock = await waiting;
      expect(lock.fencingToken).toBeGreaterThan(BigInt(token));
      await lock.release();
    },
  },
  {
    name: 'the application of the holder shuts down: the next waiter gets its lock at once',
    async play(scenario) {
      const { key } = scenario;
      const [holder, next] = await Promise.all([scenario.service(), scenario.service()]);
      const lock = await holder.acquire(key, { onShutdown: 'release' });
      const waiting = next.acquire(key);
      await scenario.waiting();
      await holder.close();
      expect(lock.held).toBe(false);
      await (await waiting).release();
    },
  },
  {
    name: 'work outlasts shutdownTimeout and its ttl: its lock stays held until the release',
    needsLease: true,
    async play(scenario) {
      const { key } = scenario;
      const ttl = 2 * SHORT; // leaves time for a late renewal on a busy machine
      const holder = await scenario.service({ ttl, shutdownTimeout: 0, warn: () => undefined });
      const next = await scenario.service();
      const lock = await holder.acquire(key);

      holder.drain();
      await sleep(ttl + CYCLE);
      expect(lock.signal.reason).toMatchObject({ reason: 'shutdown' });
      expect(await next.tryAcquire(key)).toBeNull();

      await lock.release();
      await (await next.acquire(key)).release();
    },
  },
  {
    name: 'the holder is stopped beyond its ttl: its lock is lost, and ended before another holder got it',
    async play(scenario) {
      const keys = keysFor(scenario.key);
      const key = keys[0]!;
      const [holder, next] = await Promise.all([scenario.worker({ ttl: SHORT }), scenario.worker()]);
      const tokens = await holder.ask('acquireInPhases', scenario.key, CYCLE);
      const firstStep = holder.ask('stall', key, SHORT / 2);
      // The worker starts commands in order, so the reply to `find` proves that the `stall` command above has started.
      await holder.ask('find', key);
      holder.signal('SIGSTOP');
      const nextTokens = await Promise.all(keys.map((each) => next.ask('acquire', each, {})));
      holder.signal('SIGCONT');
      expect(await firstStep).toMatchObject(LOST);
      for (const [i, each] of keys.entries()) {
        expect(BigInt(nextTokens[i]!)).toBeGreaterThan(BigInt(tokens[i]!));
        await holder.ask('release', each); // releases the lost lock
        expect(await next.ask('find', each)).toMatchObject({ held: true });
        await next.ask('release', each);
        expectNoOverlap(await holder.ask('observed', each), (await next.ask('observed', each)).since);
      }
      expect(await until('another lock', () => holder.ask('acquire', key, {}))).toBeTruthy();
      await holder.ask('release', key);
    },
  },
  {
    name: 'the event loop of the holder is blocked beyond its ttl: its lock is lost as soon as it looks',
    async play(scenario) {
      const { key } = scenario;
      const [holder, next] = await Promise.all([scenario.worker({ ttl: SHORT }), scenario.service()]);
      await until('a lock', () => holder.ask('acquire', key, {}));
      const waiting = next.acquire(key);
      await scenario.waiting();
      expect(await holder.ask('block', key, SHORT + 500)).toMatchObject({ ...LOST, aborted: true });
      await (await waiting).release();
      await holder.ask('release', key);
    },
  },
  {
    name: 'the connection of the holder goes silent: its lock ends before the next waiter gets it',
    needsServer: true,
    async play(scenario) {
      const keys = keysFor(scenario.key);
      const proxy = await scenario.proxy();
      const [holder, next] = await Promise.all([scenario.worker({ ttl: SHORT, at: proxy }), scenario.worker()]);
      const tokens = await holder.ask('acquireInPhases', scenario.key, CYCLE);
      proxy.drop('both');
      const takeOver = async (key: string, i: number): Promise<void> => {
        expect(BigInt(await next.ask('acquire', key, {}))).toBeGreaterThan(BigInt(tokens[i]!));
        await next.ask('release', key);
        const lost = await holder.ask('observed', key);
        expectNoOverlap(lost, (await next.ask('observed', key)).since);
        expect(lost.error).toBe('LockLostError');
      };
      await Promise.all(keys.map(takeOver));
      await proxy.restore();
      for (const key of keys) await holder.ask('release', key);
    },
  },
  {
    name: 'a waiter is killed: the next one gets the lock',
    async play(scenario) {
      const { key } = scenario;
      const [holder, dying, behind] = await Promise.all([
        scenario.service(),
        scenario.worker({ ttl: SHORT }),
        scenario.service(),
      ]);
      const lock = await holder.acquire(key);
      void dying.ask('acquire', key, {});
      await dying.ask('waiting', key);
      const waiting = behind.acquire(key);
      await scenario.waiting();
      await dying.kill();
      await lock.release();
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
    },
  },
  {
    name: 'a waiter is stopped: the next one gets the lock, and the stopped one works again',
    async play(scenario) {
      const { key } = scenario;
      const [holder, stopped, behind] = await Promise.all([
        scenario.service(),
        scenario.worker({ ttl: SHORT }),
        scenario.service(),
      ]);
      const lock = await holder.acquire(key);
      const late = stopped.ask('acquire', key, {});
      await stopped.ask('waiting', key);
      const waiting = behind.acquire(key);
      await scenario.waiting();
      stopped.signal('SIGSTOP');
      await lock.release();
      const next = await waiting;
      stopped.signal('SIGCONT');
      await next.release();
      // The suspended worker's acquisition may fail, because the worker may have lost its connection in the meantime.
      await late.catch((error: unknown) => expect(error).toMatchObject(UNAVAILABLE));
      await stopped.ask('release', key).catch(() => undefined);
      const token = await until('another lock', () => stopped.ask('acquire', key, {}));
      expect(BigInt(token)).toBeGreaterThan(next.fencingToken);
      await stopped.ask('release', key);
    },
  },
  {
    name: 'the connection of a waiter breaks: it still gets the lock',
    needsServer: true,
    async play(scenario) {
      const { key } = scenario;
      const proxy = await scenario.proxy();
      const [holder, waiter] = await Promise.all([scenario.service(), scenario.worker({ at: proxy })]);
      const lock = await holder.acquire(key);
      const waiting = waiter.ask('acquire', key, {});
      await waiter.ask('waiting', key);
      proxy.cut();
      await proxy.restore();
      await lock.release();
      expect(BigInt(await waiting)).toBeGreaterThan(lock.fencingToken);
      await waiter.ask('release', key);
    },
  },
  {
    name: 'a process is frozen while its connections are closed: its next call works',
    needsServer: true,
    async play(scenario) {
      const { key } = scenario;
      const proxy = await scenario.proxy();
      const frozen = await scenario.worker({ at: proxy });
      await frozen.ask('acquire', key, {});
      await frozen.ask('release', key);
      frozen.signal('SIGSTOP');
      proxy.cut();
      await proxy.restore();
      const call = frozen.ask('acquire', key, {});
      frozen.signal('SIGCONT');
      await call;
      await frozen.ask('release', key);
    },
  },
  {
    name: 'the reply to a claim is lost: the caller gets LockUnavailableError, and the lock is free before its ttl ends',
    needsServer: true,
    async play(scenario) {
      const { key } = scenario;
      const proxy = await scenario.proxy();
      const [faulty, next] = await Promise.all([
        scenario.worker({ at: proxy, commandTimeout: 4_000 }),
        scenario.service(),
      ]);
      await until('a connection', () => faulty.ask('acquire', key, {}));
      // The acquisition above and this release initialize the key in the store before the proxy starts to drop replies.
      await faulty.ask('release', key);
      proxy.drop('replies');
      await expect(faulty.ask('acquire', key, {})).rejects.toMatchObject(UNAVAILABLE);
      proxy.cut();
      await proxy.restore();
      await (await next.acquire(key)).release();
    },
  },
  {
    name: 'a release is lost with its connection: the lock is free before its ttl ends',
    needsServer: true,
    async play(scenario) {
      const { key } = scenario;
      const proxy = await scenario.proxy();
      const [faulty, next] = await Promise.all([scenario.worker({ at: proxy }), scenario.service()]);
      await faulty.ask('acquire', key, {});
      proxy.drop('requests');
      const releasing = faulty.ask('release', key).catch(() => undefined);
      await until('a request that is lost', () => proxy.dropped > 0);
      proxy.cut();
      await proxy.restore();
      await (await next.acquire(key)).release();
      await releasing;
    },
  },
  {
    name: 'the wall clock of a process is wrong by an hour: locks still exclude, and tokens increase',
    shiftsClock: true,
    async play(scenario) {
      const { key } = scenario;
      const [here, ...wrong] = await Promise.all([
        scenario.service(),
        ...[HOUR, -HOUR].map(async (offset) => scenario.worker({}, await wrongClock(offset))),
      ]);
      let newest = 0n;
      const expectGreaterToken = (token: bigint): void => {
        expect(token).toBeGreaterThan(newest);
        newest = token;
      };
      for (const worker of wrong) {
        const lock = await here.acquire(key);
        expectGreaterToken(lock.fencingToken);
        expect(await worker.ask('tryAcquire', key)).toBeUndefined();
        await lock.release();
        expectGreaterToken(BigInt(await worker.ask('acquire', key, {})));
        expect(await here.tryAcquire(key)).toBeNull();
        expect(await worker.ask('find', key)).toMatchObject({ held: true });
        await worker.ask('release', key);
      }
    },
  },
  {
    name: 'three processes are under load: no holders overlap, tokens increase, and all callers are served',
    async play(scenario) {
      const workers = await Promise.all([0, 0, 32].map((maxLocalHandoffs) => scenario.worker({ maxLocalHandoffs })));
      const keys = ['a', 'b'].map((name) => `${scenario.key} ${name}`);
      const sections = IS_MAIN_RUN ? 4 : 10;
      const terms = scenario.store.hasShared === false ? [{}] : [{}, { mode: 'shared', permits: 2 } as const];
      const jobs = keys.flatMap((key) => terms.flatMap((options) => [1, 2].map(() => ({ key, sections, options }))));
      const intervals = (await Promise.all(workers.map((worker) => worker.ask('load', jobs)))).flat();
      expect(intervals).toHaveLength(workers.length * jobs.length * sections);
      for (const key of keys) {
        checkExclusion(
          intervals.filter((interval) => interval.key === key),
          2,
        );
      }
    },
  },
];

/** Faults of the server. These cases run one at a time, after all other cases. */
export const SERVER_FAULTS: readonly Case[] = [
  {
    name: 'the server is killed and started again: locks are unavailable, then exclusive, with greater tokens',
    needsServer: true,
    async play(scenario) {
      const { key, server } = scenario;
      const [holder, other] = await Promise.all([
        scenario.service({ commandTimeout: 1_000 }),
        scenario.service({ commandTimeout: 1_000 }),
      ]);
      const lock = await until('a lock', () => holder.acquire(key));
      await server.kill();
      await expect(other.acquire(`${key} free`)).rejects.toMatchObject(UNAVAILABLE);
      await server.start();
      const next = until('a lock', () => other.acquire(key, { waitTimeout: LONG })).then((granted) => ({
        granted,
        wasHeld: lock.held,
      }));
      await until('any other lock', () => other.run(`${key} free`, () => true));
      await lock.release();
      const { granted, wasHeld } = await next;
      expect(wasHeld).toBe(false);
      expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken);
      await granted.release();
    },
  },
  {
    name: 'the server does not answer for longer than the ttl: the lock is lost at its deadline, not earlier, not later',
    async play(scenario) {
      const { key, place } = scenario;
      const locks = await scenario.service({ ttl: SHORT, commandTimeout: 1_000 });
      const held = await acquireInPhases(key, CYCLE, (each) => locks.acquire(each));
      place.pause();
      try {
        await Promise.all(held.map(expectLossAtDeadline));
        await expect(locks.tryAcquire(`${key} free`)).rejects.toMatchObject(UNAVAILABLE);
      } finally {
        place.resume();
      }
      for (const lock of held) await lock.release();
      await until('another lock', () => locks.run(held[0]!.keys, () => true));
    },
  },
  {
    name: 'the application starts before the server: it warns, and locks work as soon as the server is there',
    needsServer: true,
    async play(scenario) {
      const { key, server } = scenario;
      await server.kill();
      const warn = jest.fn();
      const locks = await scenario.service({ commandTimeout: 1_000, warn });
      expect(warn).toHaveBeenCalledWith(expect.stringContaining('not available yet'));
      await expect(locks.tryAcquire(key)).rejects.toMatchObject(UNAVAILABLE);
      await server.start();
      await until('a lock', () => locks.run(key, () => true));
    },
  },
];

/** Expects that a lock with the `SHORT` ttl, which cannot be renewed from now on, is lost neither before nor after its deadline. */
async function expectLossAtDeadline(lock: Lock): Promise<void> {
  // Measure with the clock that the lease uses, because another clock may disagree with it after a wall clock adjustment.
  const { now } = systemClock;
  const [start, left] = [now(), lock.remainingTime()];
  let heldFor = 0;
  await until('the loss', () => {
    // Read the time before `lock.held`, so that a pause of this process between the two reads cannot inflate `heldFor`.
    const since = now() - start;
    if (lock.held) heldFor = since;
    return lock.signal.aborted;
  });
  expect(now() - start).toBeGreaterThanOrEqual(left);
  // The lock must end within one ttl of `start`, because its last confirmed renewal was sent before `start`.
  expect(heldFor).toBeLessThan(SHORT);
}
