// A healthy store that is far away, while a nearby instance keeps changing the same keys.
import { setTimeout as sleep } from 'node:timers/promises';
import type { RunOptions } from '../../../lib/core/options';
import { untilRenewed } from '../servers/until';
import type { Case } from './scenario';

/** The round-trip time of the distant instance, in ms. */
const ROUND_TRIP = 40;
/** The ttl of the locks that must be renewed, in ms. One renewal for each of the `MANY` holders would take longer. */
const TTL = 15_000;
const MANY = 400;

const SHARED: RunOptions = { mode: 'shared' };
/** For each key, the options of the nearby instance and of the distant one. */
const CONTESTS: Record<string, readonly [near: RunOptions, far: RunOptions]> = {
  writers: [{}, {}],
  readers: [SHARED, SHARED],
  'free permits': [{ permits: 2 * MANY }, { permits: 2 * MANY }],
  'no free permit': [{ permits: 3 }, { permits: 3 }],
  'a distant writer': [SHARED, {}],
  'a distant reader': [{}, SHARED],
};

export const DISTANCE: Case = {
  name: 'the store is 40 ms away, beside a busy instance: every mode succeeds, locks are kept, and nothing is logged',
  needsServer: true,
  async play(scenario) {
    const warnings: unknown[] = [];
    const warn = (warning: unknown): void => void warnings.push(warning);
    const proxy = await scenario.proxy();
    proxy.delay(ROUND_TRIP / 2);
    const [near, far] = [await scenario.service({ warn }), await scenario.service({ at: proxy, ttl: TTL, warn })];
    const hasShared = scenario.store.hasShared ?? true;
    const contests = Object.entries(CONTESTS).slice(0, hasShared ? undefined : 1);
    let isOver = false;
    const keepBusy = async (key: string, options: RunOptions): Promise<void> => {
      while (!isOver) await near.run(key, () => sleep(10), options);
    };
    const busy = contests.flatMap(([key, [options]]) => [1, 2, 3, 4].map(() => keepBusy(key, options).catch(warn)));
    try {
      const held = [await far.acquire('kept')];
      if (hasShared) {
        const permit = () => far.acquire('free permits', { permits: 2 * MANY });
        held.push(await far.acquire('readers', SHARED), ...(await Promise.all(Array.from({ length: MANY }, permit))));
      }
      const calls = contests.map(async ([key, [, options]]) => {
        for (let i = 0; i < 3; i++) await far.run(key, () => undefined, options);
      });
      await Promise.all([...calls, ...[held[0]!, held[1] ?? held[0]!, held.at(-1)!].map((lock) => untilRenewed(lock))]);
      expect(held.filter((lock) => !lock.held)).toHaveLength(0);
      await Promise.all(held.map((lock) => lock.release()));
    } finally {
      isOver = true;
      await Promise.all(busy);
    }
    expect(warnings).toEqual([]);
  },
};
