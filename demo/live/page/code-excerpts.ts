/** A method of the sample app, with its decorators. test/sample/live.test.ts compares the lines with the file. */
export interface Excerpt {
  readonly caption: string;
  /** Relative to sample-app/src/. */
  readonly file: string;
  readonly lines: readonly string[];
}

export const EXCERPTS: readonly Excerpt[] = [
  {
    caption: 'Ticket sale: one buyer at a time for each event. The other buyers wait for the lock.',
    file: 'events/ticket.service.ts',
    lines: [
      "@DistributedLock('event:{eventId}')",
      'async buy(eventId: string, order: BuyTicketsDto): Promise<Sale> {',
      '  return this.boxOffice.sell(eventId, order);',
      '}',
    ],
  },
  {
    caption: 'Cron job: one instance runs each tick. The others skip it, even if their timers fire late.',
    file: 'reports/sales-report.job.ts',
    lines: [
      '@Cron(REPORT_CRON)',
      "@OncePerTick('sales-report')",
      'async run(): Promise<void> {',
      '  await this.report.write();',
      '}',
    ],
  },
];
