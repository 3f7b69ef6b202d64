// A healthy store that is far away, while a nearby instance keeps changing the same keys.
import type { RunOptions } from '../../../lib/core/options';
import { untilRenewed } from '../servers/until';
import { IS_MAIN_RUN } from '../tier';
import type { Case } from './scenario';

/** The round-trip time of the distant instance, in ms. */
const ROUND_TRIP = 40;
/** The ttl of the locks that must be renewed, in ms. One renewal for each of the `MANY` holders would take longer. */
const TTL = 15_000;
const MANY = 400;

const SHARED: RunOptions = { mode: 'shared' };

interface Contest {
  /** The options of the nearby instance and of the distant one. */
  readonly near: RunOptions;
  readonly far: RunOptions;
  /** The keys that the distant instance holds until they have been renewed. */
  readonly holds?: readonly string[];
}

const PERMITS: RunOptions = { permits: 2 * MANY };
/** The contest for each key. A plain `npm test` waits for renewals only in the contest with the most holders. */
const CONTESTS: Record<string, Contest> = {
  writers: { near: {}, far: {}, holds: IS_MAIN_RUN ? [] : ['kept'] },
  readers: { near: SHARED, far: SHARED, holds: IS_MAIN_RUN ? [] : ['readers'] },
  'free permits': { near: PERMITS, far: PERMITS, holds: ['other', ...Array<string>(MANY).fill('free permits')] },
  'no free permit': { near: { permits: 3 }, far: { permits: 3 } },
  'a distant writer': { near: SHARED, far: {} },
  'a distant reader': { near: {}, far: SHARED },
};

export const DISTANCE: Case = {
  name: 'the store is 40 ms away, beside a busy instance: every mode succeeds, locks are kept, and nothing is logged',
  needsServer: true,
  async play(scenario) {
    const warnings: unknown[] = [];
    const warn = (warning: unknown): void => void warnings.push(warning);
    const proxy = await scenario.proxy();
    proxy.delay(ROUND_TRIP / 2);
    // The nearby instance runs in a child process. ZooKeeper's driver reads one reply per iteration of the event loop, so in one process,
    // the nearby instance's work would delay each of the `MANY` replies, and the heartbeat behind them.
    const [near, far] = [await scenario.worker(), await scenario.service({ at: proxy, ttl: TTL, warn })];
    const contests = Object.entries(CONTESTS).slice(0, scenario.store.hasShared === false ? 1 : undefined);
    // One contest at a time: on a slow machine, the nearby callers of all keys together would stretch each round trip to seconds.
    for (const [key, { holds = [], ...options }] of contests) {
      const call = async (): Promise<void> => {
        for (let i = 0; i < 3; i++) await far.run(key, () => undefined, options.far);
      };
      await near.ask('startCallers', key, 4, options.near);
      try {
        const held = await Promise.all(holds.map((each) => far.acquire(each, each === key ? options.far : {})));
        await Promise.all([call(), ...[...held.slice(0, 1), ...held.slice(-1)].map((lock) => untilRenewed(lock))]);
        expect(held.filter((lock) => !lock.held)).toHaveLength(0);
        await Promise.all(held.map((lock) => lock.release()));
      } finally {
        await near.ask('stopCallers').catch(warn);
      }
    }
    expect([...warnings, ...(await near.ask('logged'))]).toEqual([]);
  },
};
