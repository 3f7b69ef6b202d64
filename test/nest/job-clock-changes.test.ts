// Jobs in the nights in which the clocks are set back or forward. The timers of the package `cron` fire them.
import { Cron } from '@nestjs/schedule';
import { advanceTo, DAY, fleet, HOUR, MINUTE, SECOND, TICK } from './job-fleet';
import { log } from './support';

const BERLIN = 'Europe/Berlin';
const NEW_YORK = 'America/New_York';

/** In Berlin, 03:00 becomes 02:00. In New York, 02:00 becomes 01:00. */
const SET_BACK = { [BERLIN]: '2027-10-31T01:00Z', [NEW_YORK]: '2027-11-07T06:00Z' };

/** In both zones, 02:00 becomes 03:00. */
const SET_FORWARD = { [BERLIN]: '2027-03-28T01:00Z', [NEW_YORK]: '2027-03-14T07:00Z' };

type Zone = keyof typeof SET_BACK;

/** Defines a job. Returns it, the time of the change after `TICK`, and a function that lists the runs in minutes after the change. */
function night(changes: Record<Zone, string>, timeZone: Zone, expression: string, options = {}) {
  const jobs = fleet(Cron(expression, { timeZone }), options);
  const change = Date.parse(changes[timeZone]) - TICK;
  const minutes = (): number[] => jobs.runs.map((time) => Math.round((time - change) / MINUTE));
  return { jobs, change, minutes };
}

describe('when the clocks are set back', () => {
  it.each<[string, Zone, number[]]>([
    ['30 2 * * *', BERLIN, [-30]],
    ['0 2 * * *', BERLIN, [-60]],
    ['0 3 * * *', BERLIN, [60]],
    ['30 3 * * *', BERLIN, [90]],
    ['0 2,3 * * *', BERLIN, [-60, 60]],
    ['0,58 3 * * *', BERLIN, [60, 118]],
    ['*/20 3 * * *', BERLIN, [60, 80, 100]],
    ['30 1 * * *', NEW_YORK, [-30]],
    ['0 2 * * *', NEW_YORK, [60]],
  ])('%p in %s runs once at each of its times', async (expression, zone, expected) => {
    const { jobs, change, minutes } = night(SET_BACK, zone, expression);
    await jobs.deploy(change - 3 * HOUR, 2);
    await advanceTo(change + 3 * HOUR);
    expect(minutes()).toEqual(expected);
    expect([...log.warnings, ...log.errors]).toEqual([]);
  });

  it.each<[string, Zone, number[]]>([
    ['30 * * * *', BERLIN, [-90, -30, 30, 90]],
    ['0 * * * *', NEW_YORK, [-60, 0, 60]],
  ])('%p in %s keeps both hours', async (expression, zone, expected) => {
    const { jobs, change, minutes } = night(SET_BACK, zone, expression);
    await jobs.deploy(change - 100 * MINUTE, 2);
    await advanceTo(change + 100 * MINUTE);
    expect(minutes()).toEqual(expected);
  });

  it('a job with several ticks in the repeated hour runs them after a boot in that hour', async () => {
    const { jobs, change, minutes } = night(SET_BACK, BERLIN, '15,45 2 * * *');
    await jobs.deploy(change + 10 * MINUTE);
    await advanceTo(change + 2 * HOUR);
    expect(minutes()).toEqual([15, 45]);
  });

  it.each<[string, Zone, number]>([
    ['30 2 * * *', BERLIN, -10],
    ['30 2 * * *', BERLIN, 10],
    ['30 1 * * *', NEW_YORK, -10],
    ['30 1 * * *', NEW_YORK, 10],
  ])('%p in %s is not repeated after a boot at minute %d, and runs on the next day', async (expression, zone, boot) => {
    const { jobs, change, minutes } = night(SET_BACK, zone, expression, { catchUp: '6h' });
    const { stop } = await jobs.deploy(change - HOUR);
    await advanceTo(change + boot * MINUTE);
    await stop();

    await jobs.deploy(change + boot * MINUTE);
    await advanceTo(change + DAY + HOUR);
    expect(minutes()).toEqual([-30, 24 * 60 + 30]);
    expect([...log.warnings, ...log.errors]).toEqual([]);
  });

  it.each([10, 30, 32, 40])('a missed tick is caught up once after a boot at minute %d', async (boot) => {
    const { jobs, change } = night(SET_BACK, BERLIN, '30 2 * * *', { catchUp: '6h' });
    const { stop } = await jobs.deploy(change - DAY - HOUR);
    await advanceTo(change - HOUR);
    await stop();

    await jobs.deploy(change + boot * MINUTE - SECOND);
    await advanceTo(change + 3 * HOUR);
    expect(jobs.ticks.slice(1)).toEqual([{ scheduledAt: TICK + change - 30 * MINUTE, isCatchUp: true }]);
  });
});

describe('when the clocks are set forward', () => {
  it.each<[string, Zone]>([
    ['30 2 * * *', BERLIN],
    ['0 3 * * *', BERLIN],
    ['0 2 * * *', NEW_YORK],
  ])('%p in %s runs once', async (expression, zone) => {
    const { jobs, change } = night(SET_FORWARD, zone, expression);
    await jobs.deploy(change - 3 * HOUR, 2);
    await advanceTo(change + 3 * HOUR);
    expect(jobs.runs).toHaveLength(1);
  });

  it.each([-10, 10])('a daily job runs once if a second instance boots at minute %d', async (boot) => {
    const { jobs, change } = night(SET_FORWARD, BERLIN, '30 2 * * *', { catchUp: '6h' });
    await jobs.deploy(change - 3 * HOUR);
    await advanceTo(change + boot * MINUTE);
    await jobs.deploy(change + boot * MINUTE);
    await advanceTo(change + 3 * HOUR);
    expect(jobs.runs).toHaveLength(1);
  });
});
