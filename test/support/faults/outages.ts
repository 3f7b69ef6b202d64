// Outages that a lease must survive, at any point of its renewal cycle.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Target } from '../servers/proxy';
import { until, untilRenewed } from '../servers/until';
import { variantsOf } from '../tier';
import { PHASES, untilPhase } from './renewal-cycle';
import type { Case, Scenario } from './scenario';

/** The default ttl, in ms. It leaves several seconds for a busy machine after each outage. */
const TTL = 21_000;
/** The duration of a brief outage, in ms. */
const BRIEF = 3_000;

interface Outage {
  /** The address through which the lock is acquired. */
  readonly at: Partial<Target>;
  /** The point of the renewal cycle at which the fault begins. */
  readonly phase: number;
  /** In ms. Default: `TTL`. */
  readonly ttl?: number | undefined;
}

/** Acquires a lock, and expects it to survive the fault. */
async function expectKept(scenario: Scenario, { at, phase, ttl = TTL }: Outage, fault: () => unknown): Promise<void> {
  const locks = await scenario.service({ at, ttl, commandTimeout: 2_000, warn: () => undefined });
  const lock = await until('a lock', () => locks.acquire(scenario.key, { onShutdown: 'release' }));
  const cycle = untilPhase(lock, phase);
  // Fills the connection pool, if the backend has one, so that the fault also affects idle connections.
  await Promise.allSettled(Array.from({ length: 10 }, (_, i) => locks.inspect(`other ${i}`)));
  await cycle;
  await fault();
  await untilRenewed(lock);
  expect(lock.held).toBe(true);
  await lock.release();
}

export const OUTAGES: readonly Case[] = variantsOf(PHASES).flatMap((phase): Case[] => [
  {
    name: `the store is briefly unavailable, ${phase * 100} % into a renewal cycle: the lock is kept`,
    needsLease: true,
    async play(scenario) {
      const { at, stop, start } = await scenario.switchableAddress();
      await expectKept(scenario, { at, phase }, async () => {
        stop();
        await sleep(BRIEF);
        await start();
      });
    },
  },
  {
    name: `the open connections go silent, ${phase * 100} % into a renewal cycle: the lock is kept over a new connection`,
    needsServer: true,
    needsLease: true,
    async play(scenario) {
      const proxy = await scenario.proxy();
      const ttl = scenario.store.ttlForSilence;
      await expectKept(scenario, { at: proxy, phase, ttl }, () => proxy.silence());
    },
  },
]);
