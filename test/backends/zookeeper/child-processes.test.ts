// Runs the manual's command for applications with long-lived child processes, which compiles the driver again.
import { exec } from 'node:child_process';
import { existsSync } from 'node:fs';
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { version } from 'zookeeper/package.json';
import { readPage } from '../../docs/pages';
import { npm, root } from '../../package/npm';
import { pack } from '../../package/pack';
import { run } from '../../package/project';
import { until } from '../../support/servers/until';
import { useEnsemble } from './support';

const zookeeper = useEnsemble({ isolable: false });

/** Holds a lock and starts a child process. Measures its own CPU time after the test has deleted the file `ready`. */
const APPLICATION = `
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { existsSync, readdirSync, readlinkSync, writeFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { LockService } = require('nestlock/core');
const { zookeeperBackend } = require('nestlock/zookeeper');
const [, , connect] = process.argv;
const socketsOf = (pid) => readdirSync('/proc/' + pid + '/fd').flatMap((fd) => {
  try { return readlinkSync('/proc/' + pid + '/fd/' + fd).match(/^socket.*/) ?? []; } catch { return []; }
});
(async () => {
  const before = socketsOf('self');
  const options = { host_order_deterministic: true };
  const locks = new LockService({ backend: zookeeperBackend({ connect, sessionTimeout: '21s', commandTimeout: '30s', options }) });
  const lock = await locks.acquire('k');
  const child = spawn('sleep', ['120'], { stdio: 'ignore' });
  await once(child, 'spawn');
  const inherited = socketsOf(child.pid).filter((socket) => !before.includes(socket)).length;
  writeFileSync('ready', '');
  while (existsSync('ready')) await sleep(100);
  const start = process.cpuUsage();
  await sleep(3000);
  const { user, system } = process.cpuUsage(start);
  console.log(JSON.stringify({ inherited, isIdle: user + system < 300000, held: lock.held }));
  child.kill();
  await lock.release();
  await locks.close();
})();`;

let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'nestlock-cloexec-'));
  await writeFile(join(dir, 'package.json'), JSON.stringify({ private: true, allowScripts: { zookeeper: true } }));
  await writeFile(join(dir, 'main.js'), APPLICATION);
  await cp(await pack(), join(dir, 'nestlock.tgz'));
  await npm(['install', '--ignore-scripts', './nestlock.tgz', `zookeeper@${version}`], dir);
  await cp(join(root, 'node_modules/zookeeper/build'), join(dir, 'node_modules/zookeeper/build'), { recursive: true });
}, 600_000);
afterAll(() => rm(dir, { recursive: true, force: true }));

/** Runs the application, and pauses its server until its session has moved to another one. */
async function afterMove(): Promise<unknown> {
  const { ensemble } = zookeeper;
  const [[victim, other], ready] = [await ensemble.followers(), join(dir, 'ready')];
  const output = run(['main.js', `${victim!.connectString},${other!.connectString}`], dir);
  await until('the child process', () => existsSync(ready), 60_000);
  victim!.pause();
  try {
    await until('the move', async () => (await other!.fourLetter('cons')).includes('sid=0x'), 60_000);
  } finally {
    victim!.resume();
    await rm(ready);
  }
  return JSON.parse(await output);
}

it("after the manual's command, a child inherits no socket, and its parent is idle after a move", async () => {
  expect(await afterMove()).toMatchObject({ inherited: 1, held: true }); // the default build
  const [, command] = /`([^`]*CPPFLAGS=[^`]+)`/.exec(readPage('docs/limits.md').text)!;
  const env = {
    ...process.env,
    JOBS: 'max',
    npm_config_audit: 'false',
    npm_config_prefer_offline: 'true',
  };
  await promisify(exec)(command!, { cwd: dir, env });
  expect(await afterMove()).toEqual({ inherited: 0, isIdle: true, held: true });
}, 900_000);
