// Faults that occur after a command has run for a while. The tests mostly wait, so they run concurrently.
import { setTimeout as sleep } from 'node:timers/promises';
import { isGone } from '../support/servers/process-tree';
import { startProxy, type Target, type TcpProxy } from '../support/servers/proxy';
import { until } from '../support/servers/until';
import { startZooKeeper, type ZooKeeperServer } from '../support/servers/zookeeper';
import { Command } from './command';
import { EXPIRING_TTL, Job } from './job';
import { setUp } from './set-up';

const { folder, store } = setUp();
const proxies: TcpProxy[] = [];
let zookeeper: ZooKeeperServer;
beforeAll(async () => {
  zookeeper = await startZooKeeper();
});
afterAll(() => Promise.all([zookeeper.stop(), ...proxies.map((proxy) => proxy.close())]));

async function proxyOf(server: Target): Promise<TcpProxy> {
  const proxy = await startProxy(server);
  proxies.push(proxy);
  return proxy;
}

const begin = (key: string, ...args: string[]): Command =>
  new Command(['run', key, '--wait', '1m', ...args], { NESTLOCK_URL: store.redis.url });

test.concurrent("the lock is held for child processes beyond the watchdog's start timeout of 20 s", async () => {
  const job = new Job(folder, 'slow-exit');
  const run = begin('slow-exit', '--quiet', '-c', `${job.words(24_000).join(' ')}; echo end`);
  await job.waitUntilRunning();
  run.signal('SIGTERM');
  expect(await job.linesWhileLocked(store.locks, 'slow-exit')).toBe(0);
  expect((await run.ended).stderr).toContain('because child processes are still running');
});

test.concurrent.each([
  ['exits at SIGTERM', 0, undefined],
  ['ignores SIGTERM', 'never', undefined],
  ['has ignored an earlier signal', 'never', 'SIGUSR2'],
] as const)('a crashed command leaves a child that %s: the child is terminated', async (what, exitDelay, earlier) => {
  const key = what.replaceAll(' ', '-');
  const job = new Job(folder, key);
  const script = `trap '' USR2; ${job.words(exitDelay).join(' ')} & read line; kill -KILL $$`;
  const run = begin(key, '--ttl', '21s', '-c', script); // a renewal falls between SIGTERM and SIGKILL
  await job.waitUntilRunning();
  if (earlier) {
    run.signal(earlier);
    await until('the earlier signal', () => job.signals.length > 0);
  }
  run.writeStdin('\n');
  expect(await job.linesWhileLocked(store.locks, key)).toBe(0);
  expect(job.signals).toEqual([...(earlier ? [earlier] : []), 'SIGTERM']);
  expect((await run.ended).code).toBe(137);
});

test.concurrent.each(['up', 'down'])(
  'a kill by the watchdog just before the expiry is reported: the store is %s',
  async (state) => {
    const proxy = await proxyOf(store.redis);
    const run = begin(state, '--url', proxy.url, '--ttl', EXPIRING_TTL, '-c', 'sleep 1; echo "pid $$"; exec sleep 300');
    await run.waitForOutput('pid ');
    run.signal('SIGSTOP');
    if (state === 'down') proxy.cut();
    await until('the kill', () => isGone(parseInt(run.stdout.slice(4))));
    run.signal('SIGCONT');
    await expect(run.ended).resolves.toMatchObject({
      code: 76,
      stderr: expect.stringContaining('stopped the command'),
    });
  },
);

describe.each([0, 1_500])('on ZooKeeper, %i ms after the second renewal', (offset) => {
  const SESSION = 18_000;

  /** Starts a command that reports SIGTERM, and waits until its lock has been renewed twice. */
  async function start(key: string): Promise<{ run: Command; proxy: TcpProxy }> {
    const proxy = await proxyOf(zookeeper);
    const url = `${proxy.host}:${proxy.port}?sessionTimeout=${SESSION}ms`;
    const script = `trap 'echo SIGTERM; exit 1' TERM; echo started; read line`;
    const run = begin(`${key}-${offset}`, '--url', url, '-c', script);
    await run.waitForOutput('started');
    await sleep(SESSION / 3 + offset);
    return { run, proxy };
  }

  test.concurrent('an outage terminates the command with SIGTERM, a message and exit code 76', async () => {
    const { run, proxy } = await start('outage');
    proxy.cut();
    await expect(run.ended).resolves.toMatchObject({
      code: 76,
      stdout: 'started\nSIGTERM\n',
      stderr: expect.stringContaining('stopped the command'),
    });
  });

  test.concurrent('a silent connection does not terminate the command', async () => {
    const { run, proxy } = await start('silence');
    proxy.silence();
    await sleep((SESSION * 2) / 3);
    run.writeStdin('\n');
    await expect(run.ended).resolves.toMatchObject({ code: 0, stdout: 'started\n' });
  });
});
