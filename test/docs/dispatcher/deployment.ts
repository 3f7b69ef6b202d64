// A database with the schedules of sample-app/dispatcher, and the processes that run them. Their dispatchers fire every
// second.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { LockService } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { DataSource, type EntityManager, In } from 'typeorm';
import { spawnScript } from '../../support/processes/spawn';
import { startMariaDb } from '../../support/servers/mariadb';
import { startPostgres } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';
import type { Fault, Settings } from './instance.fixture';
import { type DatabaseType, loadSources, ormOptions } from './sources';

/** An expression whose ticks are days away, so that a row is due only when the test says so. */
export const WEEKLY = `0 9 * * ${(new Date().getUTCDay() + 3) % 7}`;

const LONG_AGO = Date.UTC(2020, 0, 1);

/** The warning that the package `cron` prints on a busy machine. */
const LATE_TIMER = /^\[Cron\] Missed execution deadline.*\n/gm;

export const hasExited = (child: ChildProcess): boolean => child.exitCode !== null || child.signalCode !== null;

/** Declares the hooks that start the database, and reset it between the tests. */
export function useDeployment(type: DatabaseType) {
  let server: { url: string; stop(): Promise<void> };
  let source: DataSource;
  let locks: LockService;
  let sample: Awaited<ReturnType<typeof loadSources>>;
  let errors: string;
  const instances: ChildProcess[] = [];

  beforeAll(async () => {
    server = await (type === 'mysql' ? startMariaDb() : startPostgres());
    const { url } = server;
    sample = await loadSources(type);

    source = new DataSource({ type, url, entities: [sample['Schedule']], synchronize: true, ...ormOptions(type) });
    await source.initialize();
    await source.query(
      'CREATE TABLE run (id int, pid int, schedule int, finished boolean DEFAULT false, PRIMARY KEY (id, pid))',
    );
    await source.query('CREATE TABLE fault (id int, kind text)');

    const createBackend = type === 'mysql' ? mysqlBackend : postgresBackend;
    locks = new LockService({ backend: createBackend({ url, commandTimeout: '1m' }) });
  });
  beforeEach(async () => {
    errors = '';
    for (const table of ['schedule', 'run', 'fault']) await source.query(`DELETE FROM ${table}`);
  });
  afterEach(crashAll);
  afterAll(async () => {
    await locks?.close();
    await source?.destroy();
    await server?.stop();
  });

  /** Starts an instance. Its local time is that of Berlin, which has clock changes. */
  async function start(settings: Settings = {}): Promise<ChildProcess> {
    const args = [type, server.url, JSON.stringify(settings)];
    const child = spawnScript(join(__dirname, 'instance.fixture.ts'), args, { TZ: 'Europe/Berlin' });
    instances.push(child);
    child.stderr!.on('data', (chunk) => (errors += String(chunk)));

    await Promise.race([once(child, 'message'), once(child, 'exit')]);
    if (hasExited(child)) throw new Error(errors);
    return child;
  }

  /** Kills the instances, and force-releases their locks instead of waiting for the ttl. */
  async function crashAll(): Promise<void> {
    for (const child of instances.splice(0)) {
      child.kill('SIGKILL');
      await until('the exit', () => hasExited(child));
    }
    for await (const { key } of locks.list()) await locks.free(key);
  }

  const schedules = (manager: EntityManager = source.manager) => new sample['ScheduleService']({ manager });

  async function update(ids: number[], values: object): Promise<void> {
    await source.manager.update(sample['Schedule'], { id: In(ids) }, values);
  }

  async function create(count: number, fault?: Fault): Promise<number[]> {
    const ids: number[] = [];
    for (let i = 0; i < count; i++) {
      const { id } = await schedules().create(WEEKLY, 'UTC');
      if (fault) await source.query(`INSERT INTO fault VALUES (${id}, '${fault}')`);
      ids.push(id);
    }
    return ids;
  }

  /** Lets the rows miss years of ticks. Earlier groups are due first. */
  async function makeDue(...groups: number[][]): Promise<void> {
    for (const [index, ids] of groups.entries()) await update(ids, { nextRunAt: new Date(LONG_AGO + index * 1_000) });
  }

  /** Returns the schedule's id for each run of these schedules, in ascending order. */
  async function runsOf(ids: number[], condition = 'true'): Promise<number[]> {
    const query = `SELECT schedule FROM run WHERE schedule IN (${ids.join()}) AND ${condition} ORDER BY 1`;
    const rows = await source.query<{ schedule: number }[]>(query);
    return rows.map(({ schedule }) => schedule);
  }

  const untilStarted = (ids: number[], count = ids.length) =>
    until('the start of the runs', async () => (await runsOf(ids)).length >= count);

  const untilFinished = (ids: number[], count = ids.length) =>
    until('the end of the runs', async () => (await runsOf(ids, 'finished')).length >= count, 300_000);

  /** Waits until a later tick of the dispatcher has run a new row. */
  async function untilNextDispatch(): Promise<void> {
    const probe = await create(1);
    await makeDue(probe);
    await untilFinished(probe);
  }

  /** Returns the local time of the row's next run. */
  async function nextTimeOf(id: number): Promise<string> {
    const rows = source.getRepository<{ id: number; nextRunAt: Date; timeZone: string }>(sample['Schedule']);
    const { nextRunAt, timeZone } = await rows.findOneByOrFail({ id });
    return nextRunAt.toLocaleTimeString('en-GB', { timeZone, timeStyle: 'short' });
  }

  return {
    source: () => source,
    errors: () => errors.replace(LATE_TIMER, ''),
    endFaults: () => source.query('DELETE FROM fault'),
    startTwo: (settings?: Settings) => Promise.all([start(settings), start(settings)]),
    start,
    crashAll,
    schedules,
    update,
    create,
    makeDue,
    runsOf,
    untilStarted,
    untilFinished,
    untilNextDispatch,
    nextTimeOf,
  };
}
