import { REPORT_INTERVAL } from '../reports/sales-report';
import { describeFailures } from './failures';
import type { Fleet } from './fleet';
import type { Instance } from './instance';
import { TICKS } from './ledger';

/** A report counts as sent or not so long after it was due, in ms: it takes a while to write. */
const SETTLED = 1_000;

export interface ShopView {
  readonly tickets: readonly number[];
  /** How many buyers timed out or failed, and why. Empty if none did. */
  readonly failures: readonly string[];
  readonly instances: readonly {
    readonly name: string;
    readonly state: Instance['state'];
    /** For each tick of the report job, whether this instance has sent the report. */
    readonly reports: readonly boolean[];
  }[];
}

/** @param since - the time of the first tick that counts, in ms since 1970 */
export function viewOf({ ledger, failures, instances }: Fleet, since: number): ShopView {
  const senders = ticks(since).map((tick) => ledger.reportsAt(tick));
  return {
    tickets: ledger.tickets,
    failures: describeFailures(failures),
    instances: instances.map(({ name, state }) => ({
      name,
      state,
      reports: senders.map((names) => names.includes(name)),
    })),
  };
}

/** The last ticks, the latest at the end. */
function ticks(since: number): number[] {
  const last = Math.floor((Date.now() - SETTLED) / REPORT_INTERVAL) * REPORT_INTERVAL;
  const all = Array.from({ length: TICKS }, (_, i) => last - (TICKS - 1 - i) * REPORT_INTERVAL);
  return all.filter((tick) => tick >= since);
}
