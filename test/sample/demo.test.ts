import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseFlags } from '../../demo/cli/parse-flags';
import { childEnv } from '../support/processes/child-env';
import { whereMongoRuns } from '../support/servers/mongodb-program';

const root = join(__dirname, '../..');
const demo = join(root, 'dist-sample/demo/cli');

/** Matches the warning that the scheduler prints on a busy machine. */
const LATE = /^\[Cron\] Missed execution deadline.*\n/gm;

/** Matches the notice that the first run on a machine prints. */
const INSTALLING = /^Installing .* …\n/gm;

interface NodeOptions {
  readonly stopAt?: string;
  readonly signal?: NodeJS.Signals;
  /** The folder for the temporary files of the process. */
  readonly folder?: string;
}

/** Runs Node.js until it exits. Sends `signal` when `stopAt` appears in the output. */
async function node(args: readonly string[], { stopAt, signal, folder = tmpdir() }: NodeOptions = {}) {
  const env = childEnv({ TMPDIR: folder });
  const child = spawn(process.execPath, args, { cwd: root, env, stdio: ['ignore', 'pipe', 'pipe'] });
  let stdout = '';
  let stderr = '';
  child.stdout.on('data', (chunk: Buffer) => {
    stdout += chunk.toString();
    if (!stopAt || !stdout.includes(stopAt)) return;
    child.kill(signal); // send only one signal, because a second signal would skip the cleanup
    stopAt = undefined;
  });
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
  const [code, endedBy] = (await once(child, 'close')) as [number | null, NodeJS.Signals | null];
  return { code, endedBy, stdout, stderr: stderr.replace(LATE, '').replace(INSTALLING, '') };
}

/** Runs the demo. `problems` contains the standard error output and the failed checks. */
async function runDemo(...args: string[]) {
  return runDemoIn(tmpdir(), ...args);
}

async function runDemoIn(folder: string, ...args: string[]) {
  const { code, stdout, stderr } = await node([join(demo, 'main.js'), ...args], { folder });
  return { code, stdout, problems: stderr + (stdout.match(/^ {2}FAILED.*$/gm) ?? []).join('\n') };
}

/** Returns the two numbers in a row of the results table. */
function row(output: string, label: string): { off: number; on: number } {
  const [, off, on] = new RegExp(`^${label} +([\\d.]+)(?: m?s)? +([\\d.]+)(?: m?s)?$`, 'm').exec(output) ?? [];
  return { off: Number(off), on: Number(on) };
}

describe('the demo', () => {
  beforeAll(() => {
    if (!existsSync(demo)) throw new Error('The demo is not built. Run: npm run build:sample');
  });

  it('sells seats twice without locks, but not with them', async () => {
    const { code, stdout, problems } = await runDemo('--backend', 'memory', '--buyers', '60', '--seats', '20');
    expect({ code, problems }).toEqual({ code: 0, problems: '' });
    expect(row(stdout, 'seats for sale')).toEqual({ off: 20, on: 20 });
    expect(row(stdout, 'seats oversold').off).toBeGreaterThan(0);
    expect(row(stdout, 'seats oversold').on).toBe(0);
    expect(row(stdout, 'seats sold').on).toBe(20);
    const buyers = ['who got seats', 'refused: sold out', 'refused: busy', 'with an error'];
    const counts = buyers.map((label) => row(stdout, `buyers ${label}`));
    expect(counts.reduce((sum, { off }) => sum + off, 0)).toBe(60);
    expect(counts.reduce((sum, { on }) => sum + on, 0)).toBe(60);
    for (const label of [
      'duration',
      'sales per second until the last sale',
      'wait for an answer, p50',
      'wait for an answer, p99',
    ]) {
      expect(row(stdout, label)).toEqual({ off: expect.any(Number), on: expect.any(Number) });
      expect(row(stdout, label).on).toBeGreaterThan(0);
    }
    expect(stdout).toMatch(/^Locking on: \d+ of 60 buyers answered/m);
    expect(stdout).toContain('(locking off: 1; duplicate runs need several processes)');
    expect(stdout.match(/^ {2}ok /gm)).toHaveLength(7);
    expect(stdout).not.toContain('FAILED');
  });

  it('locks two processes, on a server that it starts', async () => {
    const fleet = ['--backend', 'mysql', '--strategy', 'optimistic', '--processes', '2'];
    const { code, stdout, problems } = await runDemo(...fleet, '--buyers', '60', '--seats', '20');
    expect({ code, problems }).toEqual({ code: 0, problems: '' });
    expect(row(stdout, 'seats oversold').off).toBeGreaterThan(0);
    expect(row(stdout, 'seats sold').on).toBe(20);
    const ticks = row(stdout, 'cron ticks');
    const runs = row(stdout, 'cron runs in all processes');
    expect(ticks.on).toBeGreaterThan(1);
    expect(runs.on).toBe(ticks.on);
    expect(runs.off).toBeGreaterThan(ticks.off);
  });

  whereMongoRuns(describe)('with MongoDB', () => {
    it('locks two processes on a replica set that it starts', async () => {
      const fleet = ['--backend', 'mongodb', '--processes', '2'];
      const { code, stdout, problems } = await runDemo(...fleet, '--buyers', '60', '--seats', '20');
      expect({ code, problems }).toEqual({ code: 0, problems: '' });
      expect(stdout).toContain('2 app processes, locks in mongodb.');
      expect(row(stdout, 'seats oversold').off).toBeGreaterThan(0);
      expect(row(stdout, 'seats sold').on).toBe(20);
    });
  });

  it('says what to do if neither mongod nor micromamba is installed', () => {
    const env = childEnv({ PATH: '', CI: undefined, NESTLOCK_TEST_PROGRAMS: undefined });
    const args = [join(demo, 'main.js'), '--backend', 'mongodb'];
    // Run the demo outside the repository's root folder, so that it cannot find a mongod that an earlier run has installed.
    const { status, stderr } = spawnSync(process.execPath, args, { cwd: demo, env, encoding: 'utf8' });
    expect(status).toBe(1);
    expect(stderr).toMatch(/neither mongod nor micromamba is in PATH.*--url mongodb:/);
  });

  it('by default, locks three processes without a server, and leaves no file behind', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nestlock-'));
    const { code, stdout, problems } = await runDemoIn(folder, '--buyers', '60', '--seats', '20');
    expect({ code, problems }).toEqual({ code: 0, problems: '' });
    expect(stdout).toContain('3 app processes, locks in sqlite.');
    expect(row(stdout, 'cron runs in all processes').off).toBeGreaterThan(row(stdout, 'cron ticks').off);
    expect(row(stdout, 'seats oversold').off).toBeGreaterThan(0);
    expect(row(stdout, 'seats sold').on).toBe(20);
    expect(row(stdout, 'cron runs in all processes').on).toBe(row(stdout, 'cron ticks').on);
    expect(readdirSync(folder)).toEqual([]);
    rmdirSync(folder);
  });

  /** Runs the demo, and prints the ID of each child process. */
  const script = `
      const { ChildProcess } = require('node:child_process');
      const spawn = ChildProcess.prototype.spawn;
      ChildProcess.prototype.spawn = function (...args) {
        const result = spawn.apply(this, args);
        console.log('child ' + this.pid);
        return result;
      };
      require('./dist-sample/demo/cli/main.js');`;
  it('ends its processes when it is interrupted', async () => {
    const args = ['-e', script, 'demo', '--backend', 'redis', '--processes', '2'];
    const { code, stdout, stderr } = await node(args, { stopAt: 'buyers answered', signal: 'SIGINT' });
    expect({ code, stderr }).toEqual({ code: 130, stderr: '\nInterrupted.\n' });
    const pids = [...stdout.matchAll(/^child (\d+)$/gm)].map(([, pid]) => Number(pid));
    expect(pids).toHaveLength(5); // the five child processes include Redis and its cleanup process
    for (const pid of pids) expect(() => process.kill(pid, 0)).toThrow('ESRCH');
  });

  it('loses no sale to a killed process, and refuses no buyer while processes are replaced', async () => {
    const fleet = [
      '--backend',
      'redis',
      '--processes',
      '2',
      '--crash',
      '--rolling',
      '--buyers',
      '400',
      '--seats',
      '300',
    ];
    const { code, stdout, problems } = await runDemo(...fleet);
    expect({ code, problems }).toEqual({ code: 0, problems: '' });
    expect(stdout).toContain('ok      crash: a process was killed while it held the lock of the event');
    expect(row(stdout, 'buyers without an answer').on).toBeGreaterThan(0);
    expect(stdout).toContain('ok      deployment: 2 processes were replaced, and no buyer was refused because of that');
  });

  it('explains its options', async () => {
    const { code, stdout } = await runDemo('--help');
    expect(code).toBe(0);
    for (const flag of ['--backend', '--strategy', '--url', '--processes', '--buyers', '--seats'])
      expect(stdout).toContain(flag);
  });

  it.each([
    [
      ['--backend', 'memory', '--processes', '2'],
      "The memory backend cannot lock 2 processes: it keeps locks in the process's own memory",
    ],
    [['--backend', 'etcd'], 'There is no backend "etcd". Use one of: memory'],
    [['--backend', 'memory', '--url', 'redis://localhost'], 'The memory backend has no server: omit --url.'],
    [['--processes', '2', '--url', 'redis://localhost'], '--url needs --backend: the kind of store that is there.'],
    [
      ['--backend', 'memory', '--strategy', 'lease'],
      'The memory backend has no strategies: omit --strategy, or use the backend postgres',
    ],
    [['--processes', '2', '--strategy', 'lease'], 'The sqlite backend has no strategies: omit --strategy, or'],
    [['--backend', 'redis', '--strategy', 'lease'], 'The redis backend has no strategies: omit --strategy, or'],
    [
      ['--backend', 'postgres', '--strategy', 'hope'],
      'Expected --strategy to be one of lease, transaction, optimistic, got "hope"',
    ],
    [['--processes', '1', '--rolling'], '--rolling needs several processes'],
    [['--processes', '1', '--crash'], '--crash needs several processes'],
    [['--seats', '0'], 'Expected --seats to be an integer from 1 to 100000, got "0"'],
    [['--buyers', 'many'], 'Expected --buyers to be an integer from 1 to 10000, got "many"'],
    [['--fast'], "Unknown option '--fast'"],
    [['fast'], "Unexpected argument 'fast'"],
  ])('refuses %j', (args, message) => expect(() => parseFlags(args)).toThrow(message));

  it('refers to --help when it refuses an option', async () => {
    const { code, stdout, problems } = await runDemo('--fast');
    expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
    expect(problems).toMatch(/Unknown option '--fast'[^]*--help/);
  });
});
