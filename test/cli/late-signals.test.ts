// A signal reaches the CLI and its command together, and Node.js reports the exit of the command before it reports the signal.
import { until } from '../support/servers/until';
import { Command, MAIN } from './command';
import { Job } from './job';
import { setUp } from './set-up';
import { Terminal } from './terminal';

const NODE_OPTIONS = '--require ./scripts/typescript.cjs --require ./test/cli/late-signals.fixture.ts';
const { folder, store } = setUp({ waitTimeout: '50s' });

const wasRecorded = async (key: string): Promise<boolean> =>
  !(await store.locks.once(key, () => undefined, { remember: '1h' })).ran;

describe('in a terminal', () => {
  let terminal: Terminal;
  beforeEach(() => {
    terminal = new Terminal({ NESTLOCK_URL: store.redis.url, NODE_OPTIONS, LATE_MS: '500' });
  });
  afterEach(() => terminal.close());

  test.each([
    ['dies', ''],
    ['exits', 'trap "exit 0" INT;'],
  ])('a command that %s at Ctrl+C is interrupted, and its child receives only SIGINT', async (key, trap) => {
    const job = new Job(folder, key);
    terminal.type(`nestlock run ${key} --once 1h -c '${trap} ${job.words(1_500).join(' ')} & wait'\n`);
    await job.waitUntilRunning();
    terminal.type('\x03');
    expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
    expect(job.signals).toEqual(['SIGINT']);
    expect(await wasRecorded(key)).toBe(false);
  });

  test('Ctrl+C comes once to the child of a crashed command', async () => {
    const job = new Job(folder, 'crash');
    terminal.type(`nestlock run crash -c '${job.words('never').join(' ')} & read line; kill -KILL $$'\n`);
    await job.waitUntilRunning();
    terminal.type('\n');
    await until('SIGTERM', () => job.signals.length > 0);
    terminal.type('\x03');
    expect(await job.linesWhileLocked(store.locks, 'crash')).toBe(0);
    expect(job.signals).toEqual(['SIGTERM', 'SIGINT']);
  });
});

test('without a terminal, a command that exits at a SIGTERM to all processes is interrupted', async () => {
  const job = new Job(folder, 'service');
  const script = `trap 'exit 0' TERM; echo $$; ${job.words(1_500).join(' ')} & wait`;
  const env = { NESTLOCK_URL: store.redis.url, NODE_OPTIONS };
  const run = new Command(['run', 'service', '--once', '1h', '-c', script], env, ['setsid', process.execPath, ...MAIN]);
  await job.waitUntilRunning();
  run.signal('SIGTERM');
  await run.waitForOutput('delaying SIGTERM');
  process.kill(-parseInt(run.stdout), 'SIGTERM');
  expect(await job.linesWhileLocked(store.locks, 'service')).toBe(0);
  expect(await wasRecorded('service')).toBe(false);
  expect((await run.ended).stderr).toContain('not remembered as done');
});

test('one Ctrl+C that arrives twice, because npm forwards it, terminates no child process', async () => {
  const job = new Job(folder, 'npm');
  const script = `trap 'exit 0' INT; echo $$; ${job.words(1_500).join(' ')} & wait`;
  const env = { NESTLOCK_URL: store.redis.url, NODE_OPTIONS };
  const run = new Command(['run', 'npm', '-c', script], env, ['setsid', process.execPath, ...MAIN]);
  await job.waitUntilRunning();
  for (const count of [1, 2]) {
    run.signal('SIGINT');
    await until('the signal', () => run.stderr.split('delaying SIGINT').length > count);
  }
  process.kill(parseInt(run.stdout), 'SIGINT');
  expect(await job.linesWhileLocked(store.locks, 'npm')).toBe(0);
  expect(job.signals).toEqual(['SIGINT']);
});
