import { REPORT_INTERVAL } from '../shop/reports/recorded-sales-report';
import { describeFailures } from './buyer-failures';
import type { ShopFleet } from './shop-fleet';
import type { SupervisedInstance } from './supervised-instance';
import { TICKS } from './activity-log';

/** How long after a cron tick the page shows that tick, in ms. The delay gives the report job time to finish. */
const SETTLED = 1_000;

export interface ShopView {
  readonly tickets: readonly number[];
  /** How many buyers timed out or failed, and why. Empty if none did. */
  readonly failures: readonly string[];
  readonly instances: readonly {
    readonly name: string;
    readonly state: SupervisedInstance['state'];
    /** For each tick of the report job, whether this instance has sent the report. */
    readonly reports: readonly boolean[];
  }[];
}

/**
 * Returns the state of one shop for the page.
 *
 * @param since - the time of the first tick to show, as a Unix timestamp in ms
 */
export function viewOf({ activity, failures, instances }: ShopFleet, since: number): ShopView {
  const senders = ticks(since).map((tick) => activity.reportsAt(tick));
  return {
    tickets: activity.tickets,
    failures: describeFailures(failures),
    instances: instances.map(({ name, state }) => ({
      name,
      state,
      reports: senders.map((names) => names.includes(name)),
    })),
  };
}

/** Returns the most recent ticks in ascending order. */
function ticks(since: number): number[] {
  const last = Math.floor((Date.now() - SETTLED) / REPORT_INTERVAL) * REPORT_INTERVAL;
  const all = Array.from({ length: TICKS }, (_, i) => last - (TICKS - 1 - i) * REPORT_INTERVAL);
  return all.filter((tick) => tick >= since);
}
