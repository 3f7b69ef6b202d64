import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Random } from '../../tools/chaos/random';
import { startMariaDb } from '../../support/servers/mariadb';
import { startMongo } from '../../support/servers/mongodb';
import { HAS_MONGO } from '../../support/servers/mongodb-program';
import { startPostgres } from '../../support/servers/postgres';
import { startRedis } from '../../support/servers/redis';
import type { Workload, HistoryEntry } from './once.fixture';
import { spawnScript } from '../../support/processes/spawn';

const TASKS = 100;
const PROCESSES = 4;
/** More SQL statements than one task needs, including those that a new process sends at startup. */
const STATEMENTS = { postgres: 24, mysql: 44 };
/** How long the test keeps killing and pausing processes, in ms. */
const FAULT_DURATION = 8_000;

/** Runs all tasks in child processes, while it kills some of them and pauses others for longer than the TTL. */
async function perform(workload: Omit<Workload, 'history' | 'tasks'>): Promise<readonly HistoryEntry[]> {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-once-'));
  const random = new Random(7);
  let started = 0;
  const start = (): ChildProcess => {
    const history = join(folder, String(++started));
    return spawnScript(join(__dirname, 'once.fixture.ts'), [JSON.stringify({ ...workload, tasks: TASKS, history })]);
  };
  const processes = Array.from({ length: PROCESSES }, start);
  const waking = setInterval(() => processes.forEach((each) => each.kill('SIGCONT')), 3_000);
  const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null;
  try {
    for (const end = performance.now() + FAULT_DURATION; performance.now() < end;) {
      await sleep(random.between(100, 800));
      const i = random.between(0, PROCESSES - 1);
      const victim = processes[i]!;
      if (random.chance(50)) {
        victim.kill('SIGKILL');
        processes[i] = start();
      } else {
        victim.kill('SIGSTOP');
        void sleep(random.between(200, 4_000)).then(() => victim.kill('SIGCONT'));
      }
    }
    for (const each of processes) if (!hasEnded(each)) await once(each, 'exit');
    expect(processes.map(({ exitCode }) => exitCode)).toEqual(Array(PROCESSES).fill(0));
    const lines = readdirSync(folder).flatMap((name) => readFileSync(join(folder, name), 'utf8').split('\n'));
    return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line) as HistoryEntry);
  } finally {
    clearInterval(waking);
    for (const each of processes) each.kill('SIGKILL');
    rmSync(folder, { recursive: true });
  }
}

interface Server {
  readonly url: string;
  query(sql: string): Promise<readonly object[]>;
  stop(): Promise<void>;
}

const DATABASES: Record<'postgres' | 'mysql', () => Promise<Server>> = { postgres: startPostgres, mysql: startMariaDb };

const ALL = Array.from({ length: TASKS }, (_, i) => i + 1);

test.each([
  ['redis', startRedis],
  ['postgres', startPostgres],
  ...(HAS_MONGO ? [['mongodb', startMongo] as const] : []),
] as const)(
  '%s: work that has succeeded is never begun again, and only counts with its lock, whoever is killed or stopped',
  async (kind, startServer) => {
    const server = await startServer();
    try {
      const seen = await perform({ backend: [kind, { url: server.url }], how: 'lease' });
      const repeated = ALL.filter((task) => {
        const own = seen.filter((each) => each.task === task);
        const successes = own.flatMap((each) => (each.what === 'done' && each.ran ? [each.at] : []));
        const beginnings = own.flatMap((each) => (each.what === 'began' ? [each.at] : []));
        expect(beginnings.length).toBeGreaterThan(0);
        return Math.max(...beginnings) > Math.min(...successes);
      });
      expect(repeated).toEqual([]);
      expect(seen.filter((each) => each.what === 'began' && !each.held)).toEqual([]);
      const counted = seen.flatMap((each) => (each.what === 'ended' && each.held ? [each.task] : []));
      expect(ALL.filter((task) => !counted.includes(task))).toEqual([]);
    } finally {
      await server.stop();
    }
  },
);

/** Starts the database with an empty table, runs `work`, and expects one row for each task from 1 to the result of `work`. */
async function expectEachTaskOnce(
  kind: keyof typeof DATABASES,
  work: (backend: Workload['backend']) => Promise<number>,
): Promise<void> {
  const server = await DATABASES[kind]();
  try {
    await server.query('CREATE TABLE work (task int NOT NULL)');
    const length = await work([kind, { url: server.url, strategy: 'transaction' }]);
    const rows = (await server.query('SELECT task FROM work ORDER BY task')) as { task: number }[];
    expect(rows.map(({ task }) => task)).toEqual(Array.from({ length }, (_, i) => i + 1));
  } finally {
    await server.stop();
  }
}

// This test and the next one together cover each combination of database and `how` once.
test.each([
  ['postgres', 'section'],
  ['mysql', 'within'],
] as const)('%s, transactions (%s): everything is written exactly once', (kind, how) =>
  expectEachTaskOnce(kind, (backend) => perform({ backend, how }).then(() => TASKS)),
);

test.each([
  ['postgres', 'within'],
  ['mysql', 'section'],
] as const)('%s, transactions (%s): a process may die at any statement', (kind, how) =>
  expectEachTaskOnce(kind, async (backend) => {
    const perform = async (more: Pick<Workload, 'tasks'> & Partial<Workload>): Promise<number | null> => {
      const workload: Workload = { backend, how, history: '/dev/null', ...more };
      const child = spawnScript(join(__dirname, 'once.fixture.ts'), [JSON.stringify(workload)]);
      const [code] = (await once(child, 'exit')) as [number | null];
      return code;
    };
    // Process n runs task n and is killed after its nth SQL statement. The loop ends when a process survives its task.
    let task = 0;
    let hasSurvived = false;
    const next = async (): Promise<void> => {
      while (!hasSurvived && task < STATEMENTS[kind]) {
        const statement = ++task;
        const code = await perform({ first: statement, tasks: statement, killAfterStatements: statement });
        expect([null, 0]).toContain(code);
        if (code === 0) hasSurvived = true;
      }
    };
    await Promise.all([next(), next()]);
    expect(hasSurvived).toBe(true);
    expect(task).toBeGreaterThan(5);
    expect(await perform({ tasks: task })).toBe(0);
    return task;
  }),
);
