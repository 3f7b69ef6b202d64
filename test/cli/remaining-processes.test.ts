// The processes that remain after the command has died of a signal.
import { setTimeout as sleep } from 'node:timers/promises';
import { isGone } from '../support/servers/process-tree';
import { until } from '../support/servers/until';
import { Command } from './command';
import { Job } from './job';
import { setUp } from './set-up';
import { Terminal } from './terminal';

const { folder, store } = setUp({ waitTimeout: '50s' });

const run = (...args: string[]): Command => new Command(['run', ...args], { NESTLOCK_URL: store.redis.url });

describe('after a crash', () => {
  /** Starts a daemon, waits until the daemon has its final name, and dies of SIGPIPE. */
  const SCRIPT =
    'setsid sleep 300 >/dev/null 2>&1 & echo $!; until grep -q sleep /proc/$!/comm; do :; done; kill -PIPE $$';

  test('one line names the signal and the terminated processes, also with --quiet', async () => {
    const { code, stdout, stderr } = await run('crash', '--quiet', '-c', SCRIPT).ended;
    const line = `nestlock: the command died of SIGPIPE, so these child processes are terminated: sleep (${parseInt(stdout)})\n`;
    expect([code, stderr, isGone(parseInt(stdout))]).toEqual([141, line, true]);
  });

  test('--json has the same facts', async () => {
    const { stdout, stderr } = await run('json', '--quiet', '--json', '-c', SCRIPT).ended;
    const processes = [`sleep (${parseInt(stdout)})`];
    expect(JSON.parse(stderr)).toEqual({ event: 'terminated', key: 'json', signal: 'SIGPIPE', processes });
  });

  test('nothing is logged if no process remains', async () => {
    expect(await run('alone', '--quiet', '-c', 'kill -PIPE $$').ended).toMatchObject({ code: 141, stderr: '' });
  });
});

describe('a repeated Ctrl+C', () => {
  test('terminates a background process of a script, and the lock is released after its exit', async () => {
    const terminal = new Terminal({ NESTLOCK_URL: store.redis.url });
    try {
      const job = new Job(folder, 'helper');
      terminal.type(`nestlock run helper -c 'sleep 300 & ${job.words('never').join(' ')} & wait'\n`);
      await job.waitUntilRunning();
      terminal.type('\x03');
      await terminal.shows(/Press Ctrl\+C again to terminate them/);
      await sleep(500);
      expect(job.signals).toEqual(['SIGINT']);
      terminal.type('\x03');
      await terminal.shows(/received another SIGINT, so these child processes are terminated: .*sleep/);
      expect(await job.linesWhileLocked(store.locks, 'helper')).toBe(0);
      expect(job.signals).toContain('SIGTERM');
      terminal.type('echo code=$?\n');
      await terminal.shows(/code=130/);
    } finally {
      terminal.close();
    }
  });

  test('is left to a command that is still running', async () => {
    const job = new Job(folder, 'interactive');
    const cli = run('interactive', '--', ...job.words('never'));
    await job.waitUntilRunning();
    for (const count of [1, 2]) {
      cli.signal('SIGINT');
      await until('the signal', () => job.signals.length >= count);
      await sleep(500);
    }
    const { signals } = job;
    process.kill(Number(job.lines[0]), 'SIGKILL');
    await cli.ended;
    expect(signals).toEqual(['SIGINT', 'SIGINT']);
  });
});
