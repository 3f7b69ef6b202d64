// Runs sample-app/dispatcher in separate processes, as "From a database" of dynamic-jobs.md describes it.
import { once } from 'node:events';
import { until } from '../../support/servers/until';
import { hasExited, useDeployment, WEEKLY } from './deployment';
import { loadSources } from './sources';

const CONCURRENCY = 5;

const DATABASES = [
  {
    type: 'postgres',
    blockedUpdate: `SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE "schedule"%'`,
  },
  { type: 'mysql', blockedUpdate: "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'UPDATE `schedule`%'" },
] as const;

describe.each(DATABASES)('in $type', ({ type, blockedUpdate }) => {
  const deployment = useDeployment(type);
  const { source, errors, start, startTwo, crashAll, endFaults } = deployment;
  const { schedules, create, update, makeDue, runsOf, nextTimeOf } = deployment;
  const { untilStarted, untilFinished, untilNextDispatch } = deployment;

  it('runs 1,000 missed rows once each, behind rows that fail, hang or are invalid', async () => {
    const failing = await create(10, 'throw');
    const hanging = await create(2, 'hang');
    const invalid = await create(12);
    const healthy = await create(1_000);
    await update(invalid.slice(0, 6), { cron: '' });
    await update(invalid.slice(6), { timeZone: 'Nowhere' });
    await makeDue(failing, hanging, invalid, healthy);

    await startTwo();
    await untilFinished(healthy);
    await untilNextDispatch();

    expect(await runsOf(healthy)).toEqual(healthy);
    expect(await runsOf([...failing, ...hanging, ...invalid])).toEqual([...failing, ...hanging]);
    const logged = [...errors().matchAll(/Schedule (\d+) failed/g)].map(([, id]) => Number(id));
    expect(new Set(logged)).toEqual(new Set([...failing, ...invalid]));
  });

  it('limits the concurrency, and applies edits and deletions to queued rows', async () => {
    const hanging = await create(2 * CONCURRENCY, 'hang');
    const queued = await create(3);
    const [edited, deleted, unchanged] = queued as [number, number, number];
    await makeDue(hanging, queued);
    await startTwo();
    await untilStarted(hanging, CONCURRENCY);

    await schedules().reschedule(edited, WEEKLY.replace('0 9', '30 7'), 'Asia/Kathmandu');
    await source().query(`DELETE FROM schedule WHERE id = ${deleted}`);
    expect(await source().query(`SELECT pid FROM run GROUP BY pid HAVING count(*) > ${CONCURRENCY}`)).toEqual([]);
    await endFaults();
    await untilFinished([unchanged]);
    await untilNextDispatch();
    expect(await runsOf(queued)).toEqual([unchanged]);

    await makeDue([edited]);
    await untilFinished([edited]);
    expect(await nextTimeOf(edited)).toBe('07:30');
  });

  it("keeps an edit that commits between the dispatcher's read and its update", async () => {
    const ids = await create(1);
    await makeDue(ids);

    await source().transaction(async (manager) => {
      await schedules(manager).reschedule(ids[0], WEEKLY.replace('0 9', '30 7'), 'UTC');
      await startTwo();

      await until('the update', async () => (await source().query(blockedUpdate)).length > 0);
    });
    await untilNextDispatch();

    expect(await nextTimeOf(ids[0]!)).toBe('07:30');
    expect(await runsOf(ids)).toEqual([]);
  });

  it('at a shutdown, finishes its runs without an overlap, and leaves its queue to the next instance', async () => {
    const running = await create(CONCURRENCY, 'hang');
    const queued = await create(20);
    await makeDue(running, queued);
    const old = await start();
    await untilStarted(running);
    old.kill('SIGTERM');
    await once(old, 'message');

    await makeDue(running); // a tick that falls during the runs
    await start();
    await untilFinished(queued);
    expect(await runsOf(running)).toEqual(running);

    await endFaults();
    await untilFinished(running, 2 * CONCURRENCY);
    await until('the exit', () => hasExited(old));
    expect(await runsOf(queued)).toEqual(queued);
    expect(errors()).toBe('');
  });

  it.each([
    { result: 'loses', repeats: false },
    { result: 'repeats', repeats: true },
  ])('after a crash, $result the runs in progress, and runs the queued rows', async ({ repeats }) => {
    const running = await create(CONCURRENCY, 'hang');
    const queued = await create(20);
    await makeDue(running, queued);
    await start({ repeats });
    await untilStarted(running);

    await crashAll();
    await endFaults();
    await startTwo({ repeats });

    const expected = repeats ? [...running, ...queued] : queued;
    await untilFinished(expected);
    await untilNextDispatch();
    expect(await runsOf([...running, ...queued], 'finished')).toEqual(expected);
  });

  it('runs the other rows on an idle instance while hung runs occupy all slots of another', async () => {
    const hanging = await create(CONCURRENCY, 'ignore signal');
    await makeDue(hanging);
    await start();
    await untilStarted(hanging);
    await start({ lag: 300 }); // would lose every tick of a dispatcher with @OncePerTick

    const healthy = await create(20);
    await makeDue(healthy);
    await untilFinished(healthy);
    await untilNextDispatch();

    expect(await runsOf(healthy)).toEqual(healthy);
    expect(await runsOf(hanging)).toEqual(hanging);
  });

  it.each([
    { result: 'loses', repeats: false },
    { result: 'repeats', repeats: true },
  ])('after shutdownTimeout, $result a run that stops at its signal', async ({ repeats }) => {
    const stopped = await create(1, 'hang');
    await makeDue(stopped);
    const old = await start({ repeats, shutdownTimeout: 1_000 });
    await untilStarted(stopped);
    old.kill('SIGTERM');
    await until('the exit', () => hasExited(old));

    await crashAll(); // force-releases the lock if the shutdown has left it to expire
    await endFaults();
    await start({ repeats });
    if (repeats) await untilFinished(stopped);
    await untilNextDispatch();

    expect(await runsOf(stopped, 'finished')).toEqual(repeats ? stopped : []);
  });

  describe('in the hour that is repeated when the clocks go back', () => {
    const now = '2026-10-25T00:05:00Z'; // 02:05 in Berlin, for the first time

    async function createHourlyRow(): Promise<number[]> {
      const hourly = await create(1);
      await update(hourly, { cron: '0 * * * *' });
      await makeDue(hourly);
      return hourly;
    }

    it('an hourly row runs once', async () => {
      const hourly = await createHourlyRow();

      await start({ now });
      await untilFinished(hourly);
      await untilNextDispatch();
      await untilNextDispatch();

      expect(await runsOf(hourly)).toEqual(hourly);
    });

    if (type === 'mysql') {
      it("without the page's TypeORM option, an hourly row runs at every tick", async () => {
        const hourly = await createHourlyRow();

        await start({ now, orm: {} });
        await untilFinished(hourly, 3);

        expect((await runsOf(hourly)).length).toBeGreaterThanOrEqual(3);
      });
    }
  });
});

describe('across a clock change, a daily row runs once a day', () => {
  afterEach(() => void jest.useRealTimers());

  it.each([
    ['Europe/Berlin', '30 2 * * *', '2027-03-26'],
    ['Europe/Berlin', '30 2 * * *', '2027-10-29'],
    ['Europe/Berlin', '0 3 * * *', '2027-10-29'],
    ['Europe/Berlin', 'H H(6-20) * * *', '2027-10-29'],
    ['America/Santiago', '0 0 * * *', '2027-09-03'],
  ])('%s, %s, from %s', async (timeZone, cron, from) => {
    const { nextRun } = await loadSources('postgres');
    const DELAY = 40 * 60_000; // reaches into the repeated hour
    jest.useFakeTimers({ now: new Date(from) });

    const days = Array.from({ length: 5 }, () => {
      const tick: Date = nextRun(cron, timeZone);
      jest.setSystemTime(tick.getTime() + DELAY);
      const localDate = tick.toLocaleDateString('sv', { timeZone });
      return (Date.parse(localDate) - Date.parse(from)) / 86_400_000;
    });

    expect(days).toEqual([0, 1, 2, 3, 4]);
  });
});
