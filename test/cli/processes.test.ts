import { execFileSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { processesOfPs } from '../../lib/cli/process-tree';
import { startProxy } from '../support/servers/proxy';
import { until } from '../support/servers/until';
import { Command, MAIN, ROOT } from './command';
import { EXPIRING_TTL, Job } from './job';
import { setUp } from './set-up';
import { Terminal } from './terminal';

const { folder, store } = setUp({ waitTimeout: '50s' });

const begin = (...args: string[]): Command => new Command(args, { NESTLOCK_URL: store.redis.url });

/** The ways to start a program: directly, through a shell, or through npm. */
const WAYS: Readonly<Record<string, (words: readonly string[]) => string[]>> = {
  program: (words) => ['--', ...words],
  shell: (words) => ['-c', `${words.join(' ')}; echo end`],
  npm: (words) => {
    const project = mkdtempSync(join(folder, 'npm-'));
    writeFileSync(join(project, 'package.json'), JSON.stringify({ scripts: { job: words.join(' ') } }));
    return ['--', 'npm', '--prefix', project, 'run', 'job'];
  },
  daemon: (words) => ['-c', `env -i setsid sh -c '${words.join(' ')} & wait' & wait`],
};

let count = 0;

describe.each(Object.keys(WAYS))('with a %s', (way) => {
  const start = async (
    exitDelay: number | 'never',
    ttl = EXPIRING_TTL,
  ): Promise<{ key: string; run: Command; job: Job }> => {
    const key = `job-${++count}`;
    const job = new Job(folder, key);
    const run = begin('run', key, '--ttl', ttl, ...WAYS[way]!(job.words(exitDelay)));
    await job.waitUntilRunning();
    return { key, run, job };
  };

  test.each(['SIGTERM', 'SIGQUIT', 'SIGUSR2'] as const)('the lock lasts until all has ended after %s', async (name) => {
    const { key, run, job } = await start(1_000, '30s');
    run.signal(name);
    expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
    expect(job.signals).toEqual([name]);
    await run.ended;
  });

  test('all ends before the lock does if nestlock is killed', async () => {
    const { key, run, job } = await start('never');
    run.signal('SIGKILL');
    expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
    expect(job.signals).toEqual(['SIGTERM']);
    expect((await run.ended).stderr).toContain('was killed, so the command that ran with the lock');
  });

  test('all ends before the lock does if nestlock is stopped', async () => {
    const { key, run, job } = await start('never');
    run.signal('SIGSTOP');
    expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
    run.signal('SIGCONT');
    await expect(run.ended).resolves.toMatchObject({ code: 76 });
  });
});

test('while the store is away, the command is told to end in time, and killed when the lock ends', async () => {
  const proxy = await startProxy(store.redis);
  try {
    const job = new Job(folder, 'away');
    const run = new Command(['run', 'away', '--ttl', EXPIRING_TTL, '--', ...job.words('never')], {
      NESTLOCK_URL: proxy.url,
    });
    await job.waitUntilRunning();
    proxy.cut();
    expect(await job.linesWhileLocked(store.locks, 'away')).toBe(0);
    expect(job.signals).toEqual(['SIGTERM']);
    await expect(run.ended).resolves.toMatchObject({ code: 76, stderr: expect.stringContaining('does not answer') });
  } finally {
    await proxy.close();
  }
});

test('what a command leaves in the background neither holds the lock nor ends with it', async () => {
  const job = new Job(folder, 'left');
  const run = begin('run', 'left', '-c', `${job.words(0).join(' ')} >/dev/null 2>&1 & sleep 1`);
  await expect(run.ended).resolves.toMatchObject({ code: 0 });
  await job.waitUntilRunning();
  expect(await job.linesWhileLocked(store.locks, 'left')).toBeGreaterThan(0);
  process.kill(Number(job.lines.at(-1)));
});

test('a lock that comes back in time is kept, and so is the command', async () => {
  const proxy = await startProxy(store.redis);
  try {
    const run = new Command(['run', 'back', '--ttl', '20s', '-c', 'echo READY; sleep 12'], { NESTLOCK_URL: proxy.url });
    await run.waitForOutput('READY');
    proxy.cut();
    await sleep(3_000);
    await proxy.restore();
    await expect(run.ended).resolves.toMatchObject({ code: 0 });
  } finally {
    await proxy.close();
  }
});

test.each([
  ['a wait that has begun', 1, []],
  ['with --wait also from the beginning', 0, ['--wait', '2m']],
])('goes on waiting while the store is away: %s', async (_, isBusy, options) => {
  const proxy = await startProxy(store.redis);
  try {
    const lock = await store.locks.acquire('patient');
    if (!isBusy) proxy.cut();
    const env = { NESTLOCK_URL: proxy.url };
    const run = new Command(['run', 'patient', ...options, '--', 'echo', 'done'], env);
    if (isBusy) await run.waitForOutput('waiting for the lock');
    proxy.cut();
    await run.waitForOutput('waiting for the store');
    await proxy.restore();
    await lock.release();
    await expect(run.ended).resolves.toMatchObject({ code: 0, stdout: 'done\n' });
  } finally {
    await proxy.close();
  }
});

test('with --once, a waiter does not repeat work that another process did while the waiter could not reach the store', async () => {
  const proxy = await startProxy(store.redis);
  try {
    const once = ['run', 'once', '--once', '1s', '-c'];
    // Starts the waiter (`second`) before the command that does the work (`first`). The waiter's call then counts as within the --once
    // period, however slowly processes start.
    const lock = await store.locks.acquire('once');
    const second = new Command([...once, 'echo again'], { NESTLOCK_URL: proxy.url });
    await second.waitForOutput('waiting for the lock');
    proxy.cut();
    await second.waitForOutput('waiting for the store');
    await lock.release();
    const first = begin(...once, 'echo READY; read end');
    await first.waitForOutput('READY');
    // Sleeps longer than --once, `commandTimeout` and the retry delay together, so that the waiter's last attempt to acquire the lock
    // begins after the --once period.
    await sleep(5_000);
    await proxy.restore();
    await until('the second one, back in the queue', async () => (await store.locks.inspect('once')).waiters === 1);
    first.writeStdin('\n');
    await expect(second.ended).resolves.toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('done before'),
    });
  } finally {
    await proxy.close();
  }
});

test('the command has what its caller has opened for it', async () => {
  const script = `${[process.execPath, ...MAIN].join(' ')} run files -- sh -c 'cat /dev/fd/7 - <&8; echo out >&9' 7< <(echo 7) 8< <(echo 8) 9>&1`;
  const env = { ...process.env, NESTLOCK_URL: store.redis.url };
  const stdout = execFileSync('bash', ['-c', script], {
    cwd: ROOT,
    env,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  expect(stdout).toBe('7\n8\nout\n');
});

describe('in a terminal', () => {
  let terminal: Terminal;
  beforeEach(() => {
    terminal = new Terminal({ NESTLOCK_URL: store.redis.url });
  });
  afterEach(() => terminal.close());

  test('the command can ask for a password if its data comes from a pipe', async () => {
    terminal.type(`seq 3 | nestlock run ask -c 'read word </dev/tty; echo "$(wc -l) for $word"'\n`);
    await terminal.shows(/has the lock/);
    terminal.type('ada\n');
    await terminal.shows(/^3 for ada/m);
  });

  test.each([
    ['a program', (job: string) => job],
    ['a program that has lost its parent', (job: string) => `sh -c '(${job} &); sleep 100'`],
    ['a program in a group of its own', (job: string) => `timeout 100 ${job}`], // `timeout` forwards the signal again
  ])('Ctrl+C comes once to %s, which has the lock until it has ended', async (what, commandFor) => {
    const key = `ctrl-c-${++count}`;
    const job = new Job(folder, key);
    const command = commandFor(job.words(500).join(' '));
    terminal.type(`nestlock run ${key} -- ${command}\n`);
    await job.waitUntilRunning();
    terminal.type('\x03');
    expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
    if (what.includes('group')) expect(job.signals).toContain('SIGINT');
    else expect(job.signals).toEqual(['SIGINT']);
  });

  test('Ctrl+C ends the loop of the shell if it has ended the command', async () => {
    terminal.type('for i in 1 2 3; do nestlock run loop -- sleep 100; echo "turn $i"; done\n');
    await terminal.shows(/has the lock/);
    // Repeats Ctrl+C and an `echo` until the shell prints 42, because input typed before the prompt returns may be lost.
    for (; !/^42/m.test(terminal.stdout); await sleep(500)) terminal.type('\x03echo $((40 + 2))\n');
    expect(terminal.stdout).not.toMatch(/^turn \d/m);
  });

  test('Ctrl+Z stops the command, too, and the lock ends; fg finds it ended', async () => {
    const job = new Job(folder, 'ctrl-z');
    terminal.type(`echo data | nestlock run ctrl-z --ttl ${EXPIRING_TTL} -- ${job.words('never').join(' ')}\n`);
    await job.waitUntilRunning();
    terminal.type('\x1a');
    await terminal.shows(/Stopped/);
    expect(await job.linesWhileLocked(store.locks, 'ctrl-z')).toBe(0);
    terminal.type('fg\n');
    await terminal.shows(/stopped the command/);
  });

  test('Ctrl+Z and fg in time change nothing', async () => {
    const job = new Job(folder, 'pause');
    terminal.type(`nestlock run pause --ttl 30s -- ${job.words(0).join(' ')}\n`);
    await job.waitUntilRunning();
    terminal.type('\x1a');
    await terminal.shows(/Stopped/);
    const { length } = job.lines;
    terminal.type('fg\n');
    await until('the program to go on', () => job.lines.length > length + 5);
    expect(await store.locks.tryAcquire('pause')).toBeNull();
    terminal.type('\x03');
    expect(await job.linesWhileLocked(store.locks, 'pause')).toBe(0);
  });

  test('the end of a background job leaves the modes of the terminal to others', async () => {
    // All steps run in one command line, because the interactive shell changes the terminal modes at each prompt.
    const meanwhile =
      'until grep -q has modes; do sleep 0.1; done; stty -echo; wait; stty -a | grep -o "[-]*echo\\b"; stty echo';
    terminal.type(`bash -c 'cd $(mktemp -d); nestlock run modes -- sleep 2 2>modes & ${meanwhile}'\n`);
    await terminal.shows(/^-?echo/m);
    expect(terminal.stdout).toMatch(/^-echo/m);
  });
});

test('other systems than Linux say who is there with ps', () => {
  const own = processesOfPs().find(({ pid }) => pid === process.pid);
  expect(own).toMatchObject({ parent: process.ppid, name: expect.any(String) });
  expect(Date.parse(own!.started)).not.toBeNaN();
});
