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
import type { Duty, Seen } from './once.fixture';
import { spawnScript } from '../../support/processes/spawn';

const TASKS = 100;
const PROCESSES = 4;
/** More than one task needs, with all that a new process asks before. */
const STATEMENTS = { postgres: 24, mysql: 44 };
/** For how long processes are killed and stopped, in ms. */
const TROUBLE = 8_000;

/** Has processes do all tasks while some are killed, and others stopped for longer than their locks last. */
async function perform(duty: Omit<Duty, 'history' | 'tasks'>): Promise<readonly Seen[]> {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-once-'));
  const random = new Random(7);
  let started = 0;
  const start = (): ChildProcess => {
    const history = join(folder, String(++started));
    return spawnScript(join(__dirname, 'once.fixture.ts'), [JSON.stringify({ ...duty, tasks: TASKS, history })]);
  };
  const processes = Array.from({ length: PROCESSES }, start);
  const waking = setInterval(() => processes.forEach((each) => each.kill('SIGCONT')), 3_000);
  const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null;
  try {
    for (const end = performance.now() + TROUBLE; performance.now() < end;) {
      await sleep(random.between(100, 800));
      const i = random.between(0, PROCESSES - 1);
      const unlucky = processes[i]!;
      if (random.chance(50)) {
        unlucky.kill('SIGKILL');
        processes[i] = start();
      } else {
        unlucky.kill('SIGSTOP');
        void sleep(random.between(200, 4_000)).then(() => unlucky.kill('SIGCONT'));
      }
    }
    for (const each of processes) if (!hasEnded(each)) await once(each, 'exit');
    expect(processes.map(({ exitCode }) => exitCode)).toEqual(Array(PROCESSES).fill(0));
    const lines = readdirSync(folder).flatMap((name) => readFileSync(join(folder, name), 'utf8').split('\n'));
    return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line) as Seen);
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

/** Starts the database with an empty table, and expects it to have the tasks from 1 to the number that `work` resolves with. */
async function expectEachTaskOnce(
  kind: keyof typeof DATABASES,
  work: (backend: Duty['backend']) => Promise<number>,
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

// Each database and each way once, here and in the next test.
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
    const perform = async (more: Pick<Duty, 'tasks'> & Partial<Duty>): Promise<number | null> => {
      const duty: Duty = { backend, how, history: '/dev/null', ...more };
      const child = spawnScript(join(__dirname, 'once.fixture.ts'), [JSON.stringify(duty)]);
      const [code] = (await once(child, 'exit')) as [number | null];
      return code;
    };
    // Each process dies one statement later, in a task of its own, until one has not had so many.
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
