// Runs "From a database" of dynamic-jobs.md in separate processes. Their dispatchers fire every second.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { LockService } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { DataSource } from 'typeorm';
import { spawnScript } from '../../support/processes/spawn';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';
import { loadPage } from './page';

/** An expression whose ticks are days away, so that a row is due only when the test says so. */
const WEEKLY = `0 9 * * ${(new Date().getUTCDay() + 3) % 7}`;
const CONCURRENCY = 5;

const EXECUTE = 'await this.schedules.execute(schedule, signal);';
const REPEAT_UNTIL_SUCCESS = { [EXECUTE]: '', 'const { affected }': `${EXECUTE} const { affected }` };

let server: PostgresServer;
let source: DataSource;
let locks: LockService;
let page: Awaited<ReturnType<typeof loadPage>>;
let errors: string;
const instances: ChildProcess[] = [];

beforeAll(async () => {
  server = await startPostgres();
  page = await loadPage();
  source = new DataSource({ type: 'postgres', url: server.url, entities: [page['Schedule']], synchronize: true });
  await source.initialize();
  await source.query('CREATE TABLE run (id serial, schedule int, pid int, finished boolean DEFAULT false)');
  await source.query('CREATE TABLE fault (id int, kind text)');
  locks = new LockService({ backend: postgresBackend({ url: server.url, commandTimeout: '1m' }) });
});
beforeEach(async () => {
  errors = '';
  await source.query('TRUNCATE schedule, run, fault');
});
afterEach(crashAll);
afterAll(async () => {
  await locks?.close();
  await source?.destroy();
  await server?.stop();
});

const hasExited = (child: ChildProcess): boolean => child.exitCode !== null || child.signalCode !== null;

async function start(replace: Record<string, string> = {}): Promise<ChildProcess> {
  const child = spawnScript(join(__dirname, 'instance.fixture.ts'), [server.url, JSON.stringify(replace)]);
  instances.push(child);
  child.stderr!.on('data', (chunk) => (errors += String(chunk)));
  await Promise.race([once(child, 'message'), once(child, 'exit')]);
  if (hasExited(child)) throw new Error(errors);
  return child;
}

const startTwo = (replace?: Record<string, string>) => Promise.all([start(replace), start(replace)]);

/** Kills the instances, and force-releases their locks instead of waiting for the ttl. */
async function crashAll(): Promise<void> {
  for (const child of instances.splice(0)) {
    child.kill('SIGKILL');
    await until('the exit', () => hasExited(child));
  }
  for await (const { key } of locks.list()) await locks.free(key);
}

const schedules = () => new page['ScheduleService'](source);

async function create(count: number, fault?: 'throw' | 'hang'): Promise<number[]> {
  const ids: number[] = [];
  for (let i = 0; i < count; i++) ids.push((await schedules().create(WEEKLY, 'UTC')).id);
  if (fault) await source.query('INSERT INTO fault SELECT unnest($1::int[]), $2', [ids, fault]);
  return ids;
}

/** Lets the rows miss a month of ticks. Lower ids are due first. */
async function makeDue(...ids: number[][]): Promise<void> {
  const due = "now() - interval '30 days' + id * interval '1 second'";
  await source.query(`UPDATE schedule SET "nextRunAt" = ${due} WHERE id = ANY($1)`, [ids.flat()]);
}

/** Returns the schedule's id for each run of these schedules, in ascending order. */
async function runsOf(ids: number[], condition = 'true'): Promise<number[]> {
  const query = `SELECT schedule FROM run WHERE schedule = ANY($1) AND ${condition} ORDER BY 1`;
  const rows = await source.query<{ schedule: number }[]>(query, [ids]);
  return rows.map(({ schedule }) => schedule);
}

const untilStarted = (ids: number[], count = ids.length) =>
  until('the start of the runs', async () => (await runsOf(ids)).length >= count);

const untilFinished = (ids: number[], count = ids.length) =>
  until('the end of the runs', async () => (await runsOf(ids, 'finished')).length >= count, 300_000);

const endFaults = () => source.query('DELETE FROM fault');

/** Waits until a later tick of the dispatcher has run a new row. */
async function untilNextDispatch(): Promise<void> {
  const probe = await create(1);
  await makeDue(probe);
  await untilFinished(probe);
}

/** Returns the local time of the row's next run. */
async function nextTimeOf(id: number): Promise<string> {
  const time = `to_char("nextRunAt" AT TIME ZONE "timeZone", 'HH24:MI')`;
  const [row] = await source.query(`SELECT ${time} AS time FROM schedule WHERE id = $1`, [id]);
  return row.time;
}

it('runs 1,000 missed rows once each, behind rows that fail, hang or are invalid', async () => {
  const failing = await create(10, 'throw');
  const hanging = await create(2, 'hang');
  const invalid = await create(12);
  const healthy = await create(1_000);
  await source.query("UPDATE schedule SET cron = '' WHERE id = ANY($1)", [invalid.slice(0, 6)]);
  await source.query(`UPDATE schedule SET "timeZone" = 'Nowhere' WHERE id = ANY($1)`, [invalid.slice(6)]);
  await makeDue(failing, hanging, invalid, healthy);

  await startTwo();
  await untilFinished(healthy);
  await untilNextDispatch();

  expect(await runsOf(healthy)).toEqual(healthy);
  expect(await runsOf([...failing, ...hanging, ...invalid])).toEqual([...failing, ...hanging]);
  const logged = [...errors.matchAll(/Schedule (\d+) failed/g)].map(([, id]) => Number(id));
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
  await source.query('DELETE FROM schedule WHERE id = $1', [deleted]);
  expect(await source.query(`SELECT pid FROM run GROUP BY pid HAVING count(*) > ${CONCURRENCY}`)).toEqual([]);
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

  await source.transaction(async (manager) => {
    await new page['ScheduleService']({ manager }).reschedule(ids[0], WEEKLY.replace('0 9', '30 7'), 'UTC');
    await startTwo();
    const blocked = `SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE "schedule"%'`;
    await until('the update', async () => (await source.query(blocked)).length > 0);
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
  expect(errors).toBe('');
});

it.each([
  { result: 'loses', replace: {} },
  { result: 'repeats', replace: REPEAT_UNTIL_SUCCESS },
])('after a crash, $result the runs in progress, and runs the queued rows', async ({ result, replace }) => {
  const running = await create(CONCURRENCY, 'hang');
  const queued = await create(20);
  await makeDue(running, queued);
  await start(replace);
  await untilStarted(running);

  await crashAll();
  await endFaults();
  await startTwo(replace);

  const expected = result === 'repeats' ? [...running, ...queued] : queued;
  await untilFinished(expected);
  await untilNextDispatch();
  expect(await runsOf([...running, ...queued], 'finished')).toEqual(expected);
});

describe('across a clock change, a daily row runs once a day', () => {
  afterEach(() => void jest.useRealTimers());

  it.each([
    ['Europe/Berlin', '30 2 * * *', '2027-03-26'],
    ['Europe/Berlin', '30 2 * * *', '2027-10-29'],
    ['Europe/Berlin', '0 3 * * *', '2027-10-29'],
    ['Europe/Berlin', 'H H(6-20) * * *', '2027-10-29'],
    ['America/Santiago', '0 0 * * *', '2027-09-03'],
  ])('%s, %s, from %s', (timeZone, cron, from) => {
    const DELAY = 40 * 60_000; // reaches into the repeated hour
    jest.useFakeTimers({ now: new Date(from) });

    const days = Array.from({ length: 5 }, () => {
      const tick: Date = page['nextRun'](cron, timeZone);
      jest.setSystemTime(tick.getTime() + DELAY);
      const localDate = tick.toLocaleDateString('sv', { timeZone });
      return (Date.parse(localDate) - Date.parse(from)) / 86_400_000;
    });

    expect(days).toEqual([0, 1, 2, 3, 4]);
  });
});
