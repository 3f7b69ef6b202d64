import { Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { type LockService, OncePerTick } from 'nestlock';
import { attachLocks } from 'nestlock/testing';

class Jobs {
  readonly runs: string[] = [];

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @OncePerTick('report')
  async report(): Promise<void> {
    this.runs.push(new Date(Date.now()).toISOString());
  }

  @OncePerTick('cleanup', { period: '1d' })
  async cleanup(): Promise<void> {
    this.runs.push(new Date(Date.now()).toISOString());
  }
}

/** Runs the call while the schedule's clock stands at the given time. The clocks of leases and stores keep running. */
async function at(time: string, call: () => Promise<void>): Promise<void> {
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.parse(time));
  try {
    await call();
  } finally {
    now.mockRestore();
  }
}

/**
 * Declares the tests for a store in which the daily jobs "report" (a cron expression) and "cleanup" (a period) have last run on 2023-11-14
 * at 03:00 UTC. The records of 0.2.0 and 0.4.4 differ only in their expiry.
 */
export function testStoredTicks(getLocks: () => LockService | Promise<LockService>): void {
  beforeAll(() => Logger.overrideLogger(false)); // each skipped tick is logged

  it.each(['report', 'cleanup'] as const)('the job "%s" skips its stored tick, and runs the next one', async (job) => {
    const jobs = attachLocks(new Jobs(), await getLocks());

    await at('2023-11-14T03:00:01.000Z', () => jobs[job]());
    await at('2023-11-15T03:00:01.000Z', () => jobs[job]());

    expect(jobs.runs).toEqual(['2023-11-15T03:00:01.000Z']);
  });
}
