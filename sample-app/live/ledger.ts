import type { Sale } from '../events/sale.entity';
import { REPORT_INTERVAL, type ReportRun } from '../reports/sales-report';

/** How many ticks of the report job the page shows. */
export const TICKS = 8;

/** What the instances of a shop have recorded: which seats were sold, and who sent the reports. */
export class Ledger {
  /** How many tickets there are for each seat, in the order in which the seats are sold. */
  tickets: number[] = [];
  /** The longest time between two sales, in ms, and who bought the seat after it. */
  longestPause = { time: 0, buyer: '' };
  #countsPause = (_buyer: string): boolean => true;
  #lastSaleAt = 0;
  #eventId = '';
  #sales = 0;
  /** By the number of the sale. */
  readonly #waiting = new Map<number, () => void>();
  /** The names of the instances, by tick. */
  readonly #reports = new Map<number, string[]>();

  /** From now on, the tickets are those of this event. */
  open(eventId: string, seats: number): void {
    this.#eventId = eventId;
    this.#sales = 0;
    this.#waiting.clear();
    this.tickets = Array<number>(seats).fill(0);
  }

  /** Adds an entry of the inventory. */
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

  /** Who sent the report that was due at this time. */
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
