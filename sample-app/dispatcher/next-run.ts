import { CronExpressionParser } from 'cron-parser';

/** Returns the first tick after the current time. Throws if the expression or the time zone is invalid. */
export function nextRun(cron: string, timeZone: string): Date {
  // cron-parser would fill in missing fields, so that an empty expression runs every minute.
  const fields = cron.trim().split(/\s+/);
  if (fields.length !== 5) throw new Error(`Expected a cron expression with five fields, got ${fields.length}`);
  if (!timeZone) throw new Error('Expected a time zone, such as Europe/Berlin');

  // Without a seed, an H in the expression would mean another random time in each call.
  const ticks = CronExpressionParser.parse(cron, { tz: timeZone, hashSeed: cron });
  return ticks.next().toDate();
}
