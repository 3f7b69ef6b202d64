import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteBackend } from '../../lib/backends/sqlite';
import { zookeeperBackend } from '../../lib/backends/zookeeper';
import { LockService } from '../../lib/core/lock-service';
import { isGone } from '../support/servers/process-tree';
import { anyMariaDb } from '../support/servers/mariadb';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { startProxy } from '../support/servers/proxy';
import { until } from '../support/servers/until';
import { startZooKeeper } from '../support/servers/zookeeper';
import { Command, type CliResult, MAIN, ROOT } from './command';
import { setUp } from './set-up';

const { store } = setUp({ waitTimeout: '30s' });

const begin = (...args: string[]): Command => new Command(args, { NESTLOCK_URL: store.redis.url });
const command = (...args: string[]): Promise<CliResult> => begin(...args).ended;
const node = (script: string): string[] => ['--', process.execPath, '-e', script];
/** A script that runs until SIGTERM. It prints "READY" at startup, and "told" on the signal. */
const UNTIL_SIGTERM = `process.on('SIGTERM', () => { console.log('told'); process.exit(5) }); setInterval(() => {}, 1e3); console.log('READY')`;
/** A script that runs until it receives input on stdin. */
const UNTIL_INPUT = `process.stdin.once('data', () => process.exit()); console.log(process.pid, 'READY')`;

describe('run', () => {
  test('runs one command at a time, and passes its output and exit code on', async () => {
    const first = begin('run', 'migrations', ...node(UNTIL_SIGTERM));
    await first.waitForOutput('READY');
    expect((await store.locks.inspect('migrations')).holders[0]!.label).toMatch(/\/node$/);
    const second = begin('run', 'migrations', ...node('console.log("mine"); process.exit(3)'));
    await second.waitForOutput('waiting for the lock "migrations", held by ');
    first.signal('SIGTERM');
    await expect(first.ended).resolves.toMatchObject({ code: 5, stdout: 'READY\ntold\n' });
    await expect(second.ended).resolves.toMatchObject({ code: 3, stdout: 'mine\n' });
    expect(await store.locks.tryAcquire('migrations')).not.toBeNull();
  });

  test('with --skip and --wait, does not run the command if the lock is held', async () => {
    const lock = await store.locks.acquire('busy', { label: 'web-1' });
    // Repeats the command until its output names the lock holder, because the CLI omits the holder if the store replies slowly.
    const naming = (...flags: string[]): Promise<CliResult> =>
      until('the name of the holder', async () => {
        const ended = await command('run', 'busy', ...flags, ...node('console.log(1)'));
        return (ended.stdout !== '' || ended.stderr.trim().split('\n').at(-1)!.includes('web-1')) && ended;
      });
    await expect(naming('--skip')).resolves.toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('not run: web-1 holds the lock "busy"'),
    });
    const { code, stderr } = await naming('--wait', '100ms', '--json');
    expect(code).toBe(75);
    const events = stderr
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as object);
    expect(events.at(-1)).toEqual({ event: 'busy', key: 'busy', holder: 'web-1' });
    await lock.release();
  });

  test('with --permits, runs so many at once, and with -c, a line for the shell', async () => {
    const begun = ['a', 'b'].map((name) => begin('run', 'pool', '--permits', '2', '-c', `echo ${name} && read line`));
    await Promise.all(begun.map((each) => each.waitForOutput('has the lock')));
    const third = await command('run', 'pool', '--permits', '2', '--skip', '--quiet', '-c', 'echo c');
    expect(third).toEqual({ code: 0, stdout: '', stderr: '' });
    for (const each of begun) each.writeStdin('\n');
    const ended = await Promise.all(begun.map((each) => each.ended));
    expect(ended.map(({ stdout }) => stdout)).toEqual(['a\n', 'b\n']);
  });

  test('with --once, does not repeat what has succeeded until it is forgotten, and repeats what has failed', async () => {
    const once = (script: string): Promise<CliResult> => command('run', 'release-7', '--once', '1h', ...node(script));
    await expect(once('process.exit(1)')).resolves.toMatchObject({ code: 1 });
    await expect(once('console.log("done")')).resolves.toMatchObject({ code: 0, stdout: 'done\n' });
    await expect(once('console.log("done")')).resolves.toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('it was done before'),
    });
    await expect(command('forget', 'release-7')).resolves.toMatchObject({
      code: 0,
      stderr: 'nestlock: forgot that "release-7" was done. It can be done again\n',
    });
    await expect(once('console.log("again")')).resolves.toMatchObject({ code: 0, stdout: 'again\n' });
    await expect(command('forget', 'release-8', '--json')).resolves.toMatchObject({
      code: 0,
      stderr: '{"event":"forget","key":"release-8","wasDone":false}\n',
    });
  });

  test.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)(
    'with --once, does not remember what was told to end by %s, even if it ends with 0',
    async (signal) => {
      const once = ['run', `polite:${signal}`, '--once', '1h'];
      const script = `process.on('${signal}', () => process.exit(0)); setInterval(() => {}, 1e3); console.log('READY')`;
      const first = begin(...once, ...node(script));
      await first.waitForOutput('READY');
      first.signal(signal);
      await expect(first.ended).resolves.toMatchObject({
        code: 0,
        stderr: expect.stringContaining('not remembered as done, since the command was told to end'),
      });
      await expect(command(...once, ...node('console.log("the rest")'))).resolves.toMatchObject({
        stdout: 'the rest\n',
      });
    },
  );

  test('stops the command, and what that has started, when the lock is lost', async () => {
    const script = `${UNTIL_SIGTERM}; process.on('SIGTERM', () => {}); require('node:child_process').spawn('sleep', ['1000'], { stdio: 'inherit' });`;
    const running = begin('run', 'lost', '--ttl', '15s', ...node(script));
    await running.waitForOutput('READY');
    await store.locks.free('lost');
    await expect(running.ended).resolves.toMatchObject({ code: 76, stdout: 'READY\ntold\n' });
    expect(running.stderr).toContain('stopped the command. The lock is no longer held');
  });

  test.each([
    ['', [], 'The work was done. The lock is no longer held'],
    [' with --once', ['--once', '1h'], 'The work was done, but may be repeated. The lock is no longer held'],
  ])('does not say that it has stopped a command that ended before the loss was noticed%s', async (_, once, stderr) => {
    const running = begin('run', 'late', '--ttl', '10m', ...once, ...node(UNTIL_INPUT));
    await running.waitForOutput('READY');
    await store.locks.free('late');
    running.writeStdin('end');
    await expect(running.ended).resolves.toMatchObject({ code: 0, stderr: expect.stringContaining(stderr) });
    expect(running.stderr).not.toContain('stopped');
  });

  test('does not say so after it was suspended, either', async () => {
    const running = begin('run', 'suspended', '--ttl', '5s', ...node(UNTIL_INPUT));
    await running.waitForOutput('READY');
    running.signal('SIGSTOP');
    running.writeStdin('end');
    await until('the end of the command', () => isGone(Number.parseInt(running.stdout)));
    await until('the end of the lock', async () => (await store.locks.inspect('suspended')).holders.length === 0);
    running.signal('SIGCONT');
    await expect(running.ended).resolves.toMatchObject({
      code: 0,
      stderr: expect.stringContaining('The work was done'),
    });
    expect(running.stderr).not.toContain('stopped');
  });

  test('ends at once when it is stopped while it waits', async () => {
    const lock = await store.locks.acquire('wait');
    const waiting = begin('run', 'wait', ...node('console.log(1)'));
    await waiting.waitForOutput('waiting');
    waiting.signal('SIGTERM');
    await expect(waiting.ended).resolves.toMatchObject({ code: 143, stdout: '' });
    await until('nobody who waits', async () => (await store.locks.inspect('wait')).waiters === 0);
    await lock.release();
  });

  test('says what is wrong, without running anything', async () => {
    const cases: [string[], string, number][] = [
      [['run', 'k'], 'Expected a command after "--"', 2],
      [['run', '--', 'true'], 'Expected a key', 2],
      [['dance'], 'Expected run, list, free or forget, got "dance"', 2],
      [['run', 'k', '--wiat', '1s', '--', 'true'], 'Unknown option --wiat', 2],
      [['free', 'k', '--wait', '1m'], 'Expected --wait only with run, got it with free', 2],
      [['run', 'k', '--wait', '60', '--', 'true'], 'Write "60ms" for milliseconds, or "60s" for seconds', 2],
      [['run', 'k', 'ls', '-la'], 'Expected "--" before the command: nestlock run k -- ls', 2],
      [['run', 'a', 'b', '--', 'true'], 'Expected one key before "--", got "a" and "b"', 2],
      [['run', 'k', '--', ''], 'got an empty string', 2],
      [['run', 'k', '-c', 'ls', '--', 'ls'], 'got both', 2],
      [['run', 'k', '--once', '1h', '--shared', '--', 'true'], 'Expected --once without --shared', 2],
      [['run', 'k', '--permits', 'x', '--', 'true'], '"--permits"', 2],
      [['list', 'redis://cache'], 'Write --url before it', 2],
      [['run', 'order:undefined', '--', 'true'], 'Expected the lock key to contain a value', 2],
      [['run', 'k', '--url', 'redis://:s3cret@', '--', 'true'], 'URL', 2],
      [['run', 'k', '--', './no-such-program'], 'cannot run "./no-such-program"', 127],
      [['run', 'k2', '--', 'cd'], 'quote it and pass it with -c', 127],
      [['run', 'k-url', '--', 'pg_dump postgres://app:s3cret@db/shop'], 'cannot run "pg_dump…"', 127],
      [['run', 'k-env', '--', 'DATABASE_URL=postgres://app:s3cret@db', 'true'], "-c 'DATABASE_URL… …'", 127],
      [['run', 'k3', '--', './lib'], 'cannot run "./lib" (EACCES)', 126],
    ];
    const ended = await Promise.all(cases.map(([args]) => command(...args)));
    for (const [i, [, message, code]] of cases.entries()) {
      expect(ended[i]).toMatchObject({ code, stdout: '', stderr: expect.stringContaining(message) });
      expect(ended[i]!.stderr).not.toContain('s3cret');
    }
  });
});

test('list shows the locks with their holders, as text, and free ends one', async () => {
  const nasty = 'order:\u001b[31m7';
  const held = await Promise.all(
    ['order:1', nasty, 'stock'].map((key) => store.locks.acquire(key, { label: `web-${key.length}` })),
  );
  const waiting = store.locks.acquire('order:1', { label: 'next' });
  await until('a claim that waits', async () => (await store.locks.inspect('order:1')).waiters === 1);
  const { stdout } = await command('list', 'order:');
  expect(stdout.split('\n').sort()).toEqual([
    '',
    expect.stringMatching(/^KEY +HOLDER +ENDS IN +WAITING$/),
    expect.stringMatching(/^order:1 +web-7 +\d+s +1$/),
    expect.stringMatching(/^order:\\u\{1b\}\[31m7 +web-12 +\d+s +0$/),
  ]);
  const all = (await command('list', '--json')).stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as object);
  expect(all).toContainEqual({ key: nasty, holders: [expect.objectContaining({ label: 'web-12' })], waiters: 0 });
  await store.redis.command('hset', '{something else}', 'a', '1');
  expect((await command('list', '--prefix', '', 'some')).stdout.trim().split('\n')).toHaveLength(1); // only the header row
  await expect(command('free', 'order:1')).resolves.toMatchObject({
    code: 0,
    stderr: 'nestlock: ended the lock "order:1". Its holder will be told\n',
  });
  await (await waiting).release();
  await expect(command('free', 'order:1')).resolves.toMatchObject({
    code: 0,
    stderr: expect.stringContaining('nobody'),
  });
  await Promise.all(held.map((lock) => lock.release()));
});

test('list says nothing if its reader has gone', async () => {
  const script = `${[process.execPath, ...MAIN].join(' ')} --help | true; echo "\${PIPESTATUS[0]}"`;
  const { stdout, stderr } = spawnSync('bash', ['-c', script], { cwd: ROOT, encoding: 'utf8' });
  expect([stdout, stderr]).toEqual(['0\n', '']);
});

test('a key may begin with a dash, behind "--"', async () => {
  const running = begin('run', '--once', '1h', '--', '-x', ...node(UNTIL_INPUT), '--', 'more');
  await running.waitForOutput('READY');
  expect((await command('list', '--', '-')).stdout).toMatch(/^-x +\S+\/node /m);
  running.writeStdin('end');
  await running.ended;
  const ended = await Promise.all([command('free', '--', '-x'), command('forget', '--json', '--', '-x')]);
  expect(ended.map(({ stderr }) => stderr)).toEqual([
    'nestlock: nobody held the lock "-x"\n',
    '{"event":"forget","key":"-x","wasDone":true}\n',
  ]);
});

describe('with a database', () => {
  let postgres: PostgresServer;
  beforeAll(async () => {
    postgres = await startPostgres();
  });
  afterAll(() => postgres?.stop());

  test('runs under a lock of the table that the application uses', async () => {
    const options = ['--url', postgres.url, '--table', 'locks.mine', '--prefix', 'app:'];
    const running = begin('run', 'k', ...options, ...node(UNTIL_SIGTERM));
    await running.waitForOutput('READY');
    expect(await postgres.query('SELECT key FROM locks.mine WHERE holder IS NOT NULL')).toEqual([
      { key: 'lease:app:k' },
    ]);
    expect((await command('list', ...options)).stdout).toMatch(/^k +\S+\/node +\d+s +0$/m);
    running.signal('SIGTERM');
    await running.ended;
  });

  test('says how to do again what was done with --once, with the options that this needs', async () => {
    const once = ['run', 'again', '--once', '1h', '--url', postgres.url, '--table', 'own', ...node('')];
    const env = { NESTLOCK_PREFIX: 'app:' };
    await new Command(once, env).ended;
    const advice = 'To run it again, with the same --url: nestlock forget --prefix="app:" --table="own" "again"\n';
    await expect(new Command(once, env).ended).resolves.toMatchObject({ stderr: expect.stringContaining(advice) });
    const forget = ['forget', '--prefix=app:', '--table=own', 'again'];
    await expect(new Command(forget, { NESTLOCK_URL: postgres.url }).ended).resolves.toMatchObject({
      stderr: expect.stringContaining('forgot'),
    });
  });

  test('free says that it needs the whole key if list shows only its beginning', async () => {
    const key = `long:${'x'.repeat(300)}`;
    const running = begin('run', key, '--url', postgres.url, ...node(UNTIL_INPUT));
    await running.waitForOutput('READY');
    const [shown] = /^long:x+…/m.exec((await command('list', '--url', postgres.url)).stdout)!;
    await expect(command('free', shown, '--url', postgres.url)).resolves.toMatchObject({
      stderr: `nestlock: nobody held the lock "${shown}". "list" shows only the beginning of a long key: pass the whole key\n`,
    });
    await expect(command('free', key, '--url', postgres.url)).resolves.toMatchObject({
      stderr: expect.stringContaining('ended the lock'),
    });
    running.writeStdin('end');
    await running.ended;
  });

  test('list, free and forget do not create a table', async () => {
    const mariadb = await anyMariaDb();
    try {
      for (const url of [postgres.url, mariadb.url])
        for (const order of [['list'], ['free', 'k'], ['forget', 'k']])
          await expect(command(...order, '--url', url, '--table', 'typo')).resolves.toMatchObject({
            code: 2,
            stdout: '',
            stderr: expect.stringMatching(
              /^nestlock: The table "\S*typo" is missing .* Either there are no locks yet, or "table" \(in the CLI, --table\)/,
            ),
          });
    } finally {
      await mariadb.stop();
    }
  });

  test('says so if the store cannot be reached', async () => {
    const { port } = postgres;
    await postgres.stop();
    const { code, stderr } = await command(
      'run',
      'k',
      '--url',
      `postgres://u:s3cret@127.0.0.1:${port}/app`,
      '--',
      'true',
    );
    expect([code, stderr.includes('s3cret')]).toEqual([75, false]);
    expect(stderr).toContain('PostgreSQL');
  });
});

test('with ZooKeeper, connects again while the command runs', async () => {
  const server = await startZooKeeper({ conf: ['minSessionTimeout=60000'] });
  const proxy = await startProxy(server);
  const operator = new LockService({
    backend: zookeeperBackend({ connect: server.connectString, commandTimeout: '30s' }),
  });
  try {
    const url = `${proxy.host}:${proxy.port}?commandTimeout=30s`;
    const running = begin('run', 'k', '--url', url, ...node(UNTIL_SIGTERM));
    await running.waitForOutput('READY');
    proxy.cut();
    await proxy.restore();
    await operator.free('k');
    await running.ended;
    expect(running.stderr).toContain('has no record of it'); // the CLI noticed the force-release, not a session expiry
  } finally {
    await operator.close();
    await proxy.close();
    await server.stop();
  }
});

test('with a file, works like an application that uses it, and list, free and forget create none', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-cli-'));
  const file = join(folder, 'locks.db');
  try {
    for (const args of [['list'], ['free', 'k'], ['forget', 'k']]) {
      const { code, stderr } = await command(...args, '--url', `sqlite:${file}`);
      expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(`There is no file ${file}`) });
    }
    expect(existsSync(file)).toBe(false);
    const running = begin('run', 'k', '--url', `sqlite:${file}`, ...node(UNTIL_SIGTERM));
    await running.waitForOutput('READY');
    const application = new LockService({ backend: sqliteBackend({ file, commandTimeout: '15s' }) });
    expect(await application.tryAcquire('k')).toBeNull();
    await application.close();
    expect((await command('list', '--url', file)).stdout).toMatch(/^KEY .*\nk +\S+\/node /);
    running.signal('SIGTERM');
    await expect(running.ended).resolves.toMatchObject({ code: 5 });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test('run does not begin the command if its lock has ended before', async () => {
  const NODE_OPTIONS = '--require ./scripts/typescript.cjs --require ./test/cli/blocked.fixture.ts';
  const env = { NESTLOCK_URL: store.redis.url, NODE_OPTIONS, BLOCKED_MS: '3000' };
  const { code, stdout, stderr } = await new Command(
    ['run', 'ended', '--ttl', '3s', '--wait', '1s', '--', 'echo', 'begun'],
    env,
  ).ended;
  expect([code, stdout]).toEqual([75, '']);
  expect(stderr).toMatch(/The lock ended before the command began|The lock was granted, but/);
});
