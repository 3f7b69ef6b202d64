/** A method of the sample app, with its decorators. test/sample/live.test.ts compares the lines with the file. */
export interface Excerpt {
  readonly caption: string;
  /** Relative to sample-app/. */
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
    caption:
      'Cron job: the first instance runs the job, and the others skip it (onBusy). ' +
      'The lock is held for at least 1.5 s (minHold), so an instance whose timer fires late also skips it.',
    file: 'reports/sales-report.job.ts',
    lines: [
      '@Cron(REPORT_CRON)',
      "@DistributedLock('sales-report', { onBusy: 'skip', minHold: '1500ms' })",
      'async run(): Promise<void> {',
      '  await this.report.write();',
      '}',
    ],
  },
];
