// When the clocks are set back, `cron` can fire a job more often than its expression says:
//
// - Version 4.4 fires `0 3 * * *` in Berlin at the second 02:00, and again at 03:00.
// - An instance that starts between the two occurrences of 02:30 fires `30 2 * * *` at the second one.
//
// Such a firing is not a tick. A job that runs in every hour, or several times in one hour, keeps both hours.

/** The members of Luxon's `DateTime` that nestlock uses. */
export interface DateTime {
  readonly zone: unknown;
  readonly hour: number;
  /** The time zone's offset from UTC at this time, in minutes. */
  readonly offset: number;
  minus(duration: { minutes: number }): DateTime;
  toMillis(): number;
}

/** In minutes. Only Antarctica/Troll shifts by more, and there `cron` may fire only at the second occurrence. */
const MAX_SHIFT = 60;

/** @param fields - the fields of the cron expression, from the seconds on, each as `*` or as a list of numbers */
export function isExtraFiring(firing: DateTime, [seconds, minutes, hours]: readonly string[]): boolean {
  const shift = firing.minus({ minutes: MAX_SHIFT }).offset - firing.offset;
  if (shift <= 0 || shift > MAX_SHIFT || hours === '*') return false;

  const isNamedHour = hours!.split(',').includes(String(firing.hour));
  if (!isNamedHour) return true;

  const isOncePerHour = /^\d+ \d+$/.test(`${seconds} ${minutes}`);
  const isSecondOccurrence = firing.minus({ minutes: shift }).offset > firing.offset;
  return isOncePerHour && isSecondOccurrence;
}
