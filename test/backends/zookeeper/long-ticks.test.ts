import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../../lib/core/runtime/clock';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import { untilQueued, serviceOn, useEnsemble } from './support';

// A follower reports its active sessions to the leader only every half tick. With long ticks, a follower that is cut off is therefore
// likely to have acknowledged a heartbeat that the leader never learns of.
const zookeeper = useEnsemble({ tickTime: 2_000, syncLimit: 10 });
const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);
const commandTimeout = '20s';

/** Returns an array with each lock's furthest deadline according to `remainingTime()`. Updates the array until no lock is held. */
function trackDeadlines(locks: readonly Lock[]): number[] {
  const deadlines = locks.map(() => 0);
  const timer = setInterval(() => {
    locks.forEach((lock, i) => {
      if (lock.held) deadlines[i] = Math.max(deadlines[i]!, systemClock.now() + lock.remainingTime());
    });
    if (!locks.some(({ held }) => held)) clearInterval(timer);
  }, 5);
  return deadlines;
}

/** Makes each holder acquire a lock and `next` wait for each of these locks. Then lets the holders renew for `ms`. */
async function holdAll(holders: readonly LockService[], next: LockService, ms: number) {
  const locks: Lock[] = [];
  for (const [i, holder] of holders.entries()) {
    locks.push(await holder.acquire(KEYS[i]!));
    await sleep(15); // staggers the renewals of the locks
  }
  const deadlines = trackDeadlines(locks);
  const waiting = KEYS.map(async (key, i) => {
    const lock = await next.acquire(key);
    return { lock, late: deadlines[i]! - systemClock.now(), held: locks[i]!.held };
  });
  await untilQueued(await zookeeper.ensemble.leader(), KEYS.at(-1)!, 2);
  await sleep(ms);
  return { locks, waiting };
}

async function releaseAll({ locks, waiting }: Awaited<ReturnType<typeof holdAll>>): Promise<void> {
  for (const lock of locks) await lock.release();
  for (const { lock } of await Promise.all(waiting)) await lock.release();
}

/** Releases the locks of an attempt that will be repeated. Expects that no lock had two holders in that attempt. */
async function discard(all: Awaited<ReturnType<typeof holdAll>>): Promise<void> {
  const wasLost = all.locks.map(({ held }) => !held);
  await releaseAll(all);

  const served = await Promise.all(all.waiting);
  served.forEach(({ late, held }, i) => {
    expect(held).toBe(false);
    if (wasLost[i]) expect(late).toBeLessThan(0); // a released lock may pass on before its deadline
  });
}

it('holders whose server is cut off while ticks are long lose their locks before others get them', async () => {
  const { ensemble } = zookeeper;
  const [follower] = await ensemble.followers();
  const others = ensemble.servers.filter((server) => server !== follower).map((server) => server.connectString);
  const holders: LockService[] = [];
  for (const i of KEYS.keys()) {
    const sessionTimeout = 4_000 + i * 25; // the leader rounds this up to whole ticks
    holders.push(await serviceOn({ connect: follower!.connectString, sessionTimeout, commandTimeout }));
  }
  const next = await serviceOn({ connect: others.join(), commandTimeout });
  let all = await holdAll(holders, next, 4_300);
  while (all.locks.filter(({ held }) => held).length <= KEYS.length / 2) {
    await discard(all); // start over if at least half of the locks were lost, as can happen on a busy machine
    all = await holdAll(holders, next, 4_300);
  }

  ensemble.isolate(follower!);
  const served = await Promise.all(all.waiting);
  for (const { late, held } of served) {
    expect(late).toBeLessThan(0);
    expect(held).toBe(false);
  }
  served.forEach(({ lock }, i) => expect(lock.fencingToken).toBeGreaterThan(all.locks[i]!.fencingToken));
  await ensemble.heal(follower!);
  await until('a follower that is back', () => follower!.serves());
  await releaseAll(all);
  await until('locks again', () => holders[0]!.run('k', () => true));
});
