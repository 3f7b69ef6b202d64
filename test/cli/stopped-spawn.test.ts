// After a signal, the CLI starts a child process. Ctrl+Z can stop that child before it has executed its program.
import { setTimeout as sleep } from 'node:timers/promises';
import { processOf } from '../../lib/cli/process-tree';
import { freeze, hasStopped, send } from '../support/servers/process-tree';
import { until } from '../support/servers/until';
import { Job } from './job';
import { setUp } from './set-up';
import { Terminal } from './terminal';

const { folder, store } = setUp({ waitTimeout: '50s' });

/** Prolongs the start of each child process, which searches these missing folders for its program. */
const SLOW_PATH = '$(printf "/-:%.0s" $(seq 30000))$PATH';

test('Ctrl+Z suspends the CLI also directly after another signal, and fg resumes only the command', async () => {
  const terminal = new Terminal({ NESTLOCK_URL: store.redis.url });
  const job = new Job(folder, 'stopped-spawn');
  const run = `PATH=${SLOW_PATH} exec nestlock run stopped-spawn --ttl 10m -- ${job.words('never').join(' ')}`;
  terminal.type(`bash -c 'setsid sleep 600 & echo "inherited $!"; ${run}'\n`);
  await job.waitUntilRunning();
  const inherited = Number(/inherited (\d+)/.exec(terminal.stdout)![1]);
  freeze(inherited);
  const cli = processOf(job.lines[0]!)[0]!.parent;

  try {
    for (const delay of [0, 2, 5, 10, 20]) {
      terminal.stdout = '';
      process.kill(cli, 'SIGUSR2');
      await sleep(delay);
      terminal.type('\x1a');
      await terminal.shows(/Stopped/);

      const { length } = job.lines;
      terminal.type('fg\n');
      await until('the program to go on', () => job.lines.length > length + 20);
    }

    expect(await store.locks.tryAcquire('stopped-spawn')).toBeNull();
    expect(hasStopped(inherited)).toBe(true);
  } finally {
    send('SIGKILL', [inherited]);
    process.kill(-cli, 'SIGKILL');
    terminal.close();
  }
});
