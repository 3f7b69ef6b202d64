// Simulates Windows and macOS with stand-ins for their system programs.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { program } from '../support/servers/program';
import { until } from '../support/servers/until';
import { Command, MAIN } from './command';
import { EXPIRING_TTL, Job } from './job';
import { setUp } from './set-up';

const { folder, store } = setUp();

const NODE: [string, ...string[]] = [
  process.execPath,
  ...MAIN.slice(0, -1),
  '--require',
  './test/cli/platform.fixture.ts',
  MAIN.at(-1)!,
];

/** Runs the CLI with a PATH that contains only the given shell scripts. */
function runOn(platform: string, scripts: Record<string, string>, ...args: string[]): Command {
  const PATH = mkdtempSync(join(folder, 'bin-'));
  for (const [name, script] of Object.entries(scripts))
    writeFileSync(join(PATH, name), `#!/bin/sh\nPATH=/usr/bin:/bin\n${script}`, { mode: 0o755 });
  const env = { PATH, SIMULATED_PLATFORM: platform, NESTLOCK_URL: store.redis.url, LC_ALL: 'zh_CN.UTF-8' };
  return new Command(['run', ...args], env, NODE);
}

describe('on Windows', () => {
  /**
   * Records its arguments, and kills the process and its children. Suspends the process first, because a shell that outlives its child
   * for a moment runs its next command.
   */
  const taskkillLogging = (log: string): string =>
    [`echo "$@" >>${log}`, 'kill -STOP $2', 'kill -KILL $(cat /proc/$2/task/$2/children)', 'kill -KILL $2'].join('\n');

  test('a successful run prints nothing with --quiet', async () => {
    const run = runOn('win32', {}, 'quiet', '--quiet', '--', process.execPath, '-e', 'setTimeout(() => {}, 500)');
    expect(await run.ended).toEqual({ code: 0, stdout: '', stderr: '' });
  });

  test('resizing the console or Ctrl+C does not kill the command, but a lost lock terminates the process tree', async () => {
    const [job, log] = [new Job(folder, 'tree'), new Job(folder, 'taskkill')];
    const scripts = { taskkill: taskkillLogging(join(folder, 'taskkill')) };
    const run = runOn(
      'win32',
      scripts,
      'tree',
      '--ttl',
      '9s',
      '--',
      '/bin/sh',
      '-c',
      `${job.words('never').join(' ')}; echo end`,
    );
    await job.waitUntilRunning();
    for (const signal of ['SIGWINCH', 'SIGINT'] as const) run.signal(signal);
    const { length } = job.lines;
    await until('more work', () => job.lines.length > length + 50);
    expect(log.lines).toEqual([]);
    await store.locks.free('tree');
    expect(await run.ended).toMatchObject({ code: 76, stdout: '' });
    expect(log.lines).toEqual([expect.stringMatching(/^\/pid \d+ \/t \/f$/)]);
    expect(await job.linesWhileLocked(store.locks, 'tree')).toBe(0);
  });

  test('without taskkill, the command itself is terminated before the lock of a suspended CLI expires', async () => {
    const job = new Job(folder, 'suspended');
    const run = runOn('win32', {}, 'suspended', '--ttl', EXPIRING_TTL, '--', ...job.words('never'));
    await job.waitUntilRunning();
    run.signal('SIGSTOP');
    const overlap = await job.linesWhileLocked(store.locks, 'suspended');
    run.signal('SIGCONT');
    expect(overlap).toBe(0);
    expect(await run.ended).toMatchObject({ code: 76 });
  });
});

describe('on macOS', () => {
  test('signals reach the command in a locale that changes the date format of ps', async () => {
    const localised = `sed -E 's/[A-Z][a-z]{2} [A-Z][a-z]{2} +([0-9]+) /二 12月\\1 /'`;
    const ps = `${await program('ps', 'procps')} "$@" | if [ "$LC_ALL" = C ]; then cat; else LC_ALL=C ${localised}; fi`;
    const job = new Job(folder, 'locale');
    const run = runOn('darwin', { ps }, 'locale', '--', ...job.words(500));
    await job.waitUntilRunning();
    run.signal('SIGTERM');
    expect(await job.linesWhileLocked(store.locks, 'locale')).toBe(0);
    expect(job.signals).toEqual(['SIGTERM']);
    await run.ended;
  });

  test('signals reach a descendant that is listed before its parent, as after the pids have wrapped around', async () => {
    const ps = `${await program('ps', 'procps')} "$@" | sort -rn`;
    const job = new Job(folder, 'order');
    const script = `PATH=/usr/bin:/bin; setsid sh -c 'setsid ${job.words(500).join(' ')} & wait' & wait`;
    const run = runOn('darwin', { ps }, 'order', '--', '/bin/sh', '-c', script);
    await job.waitUntilRunning();
    run.signal('SIGTERM');
    expect(await job.linesWhileLocked(store.locks, 'order')).toBe(0);
    expect(job.signals).toEqual(['SIGTERM']);
    await run.ended;
  });

  test.each([
    ['is missing', {}, 'ENOENT'],
    ['prints an unknown format', { ps: 'echo PID COMMAND' }, 'does not list the running processes'],
  ])('the command does not start if ps %s', async (_, scripts, reason) => {
    const { code, stdout, stderr } = await runOn('darwin', scripts, 'no-ps', '--quiet', '--', '/bin/echo', 'ran').ended;
    expect({ code, stdout }).toEqual({ code: 75, stdout: '' });
    expect(stderr.trimEnd().split('\n')).toEqual([expect.stringContaining(reason)]);
  });
});
