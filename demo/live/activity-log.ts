import type { Sale } from '../../sample-app/src/events/sale.interface';
import { REPORT_INTERVAL, type ReportRun } from '../shop/reports/recorded-sales-report';

/** How many ticks of the report job the page shows. */
export const TICKS = 8;

/** Records the sales and the report runs of a shop's instances. */
export class ActivityLog {
  /** How many tickets were sold for each seat, in the order in which the seats were sold. */
  tickets: number[] = [];
  /** The longest interval between two sales, in ms, and the buyer whose sale ended the interval. */
  longestPause = { time: 0, buyer: '' };
  #countsPause = (_buyer: string): boolean => true;
  #lastSaleAt = 0;
  #eventId = '';
  #sales = 0;
  /** The callbacks that wait for a sale, by the sale's sequence number. */
  readonly #waiting = new Map<number, () => void>();
  /** The names of the instances that ran the report job, by cron tick. */
  readonly #reports = new Map<number, string[]>();

  /** Resets the ticket counts for a new event. */
  open(eventId: string, seats: number): void {
    this.#eventId = eventId;
    this.#sales = 0;
    this.#waiting.clear();
    this.tickets = Array<number>(seats).fill(0);
  }

  /** Records an entry that was appended to one of the inventory's lists. */
  write(list: string, entry: unknown): void {
    if (list === 'sales') this.#addSale(entry as Sale);
    if (list === 'runs') this.#addReport(entry as ReportRun);
  }

  /** Resets `longestPause`. From now on, a pause counts only if `counts` accepts the buyer whose sale ended the pause. */
  measurePauses(counts: (buyer: string) => boolean): void {
    this.longestPause = { time: 0, buyer: '' };
    this.#countsPause = counts;
  }

  /** Resolves when there have been `count` more sales of this event. */
  sale(count: number): Promise<void> {
    return new Promise((resolve) => this.#waiting.set(this.#sales + count, resolve));
  }

  /** Returns the names of the instances that ran the report for this tick. */
  reportsAt(tick: number): readonly string[] {
    return this.#reports.get(tick) ?? [];
  }

  #addSale({ eventId, buyer, firstSeat, seats }: Sale): void {
    if (eventId !== this.#eventId) return;
    const first = this.tickets.length - firstSeat;
    for (let seat = first; seat < first + seats; seat++) this.tickets[seat]!++;
    const time = performance.now() - this.#lastSaleAt;
    if (time > this.longestPause.time && this.#countsPause(buyer)) this.longestPause = { time, buyer };
    this.#lastSaleAt += time;
    this.#waiting.get(++this.#sales)?.();
  }

  #addReport({ tick, pod }: ReportRun): void {
    this.#reports.set(tick, [...this.reportsAt(tick), pod]);
    this.#reports.delete(tick - 2 * TICKS * REPORT_INTERVAL);
  }
}
