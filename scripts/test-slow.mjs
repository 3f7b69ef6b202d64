// `npm run test:slow` runs the main tests and their servers on one core, beside a busy loop. Arguments are passed to `npm test`.
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { ensureInstalled } from './ensure-installed.mjs';
import { ensureZooKeeperDriver } from './zookeeper-driver.mjs';
import { run } from './run.mjs';

/** Uses the CPU until its parent process exits. */
const BUSY_LOOP = 'for (const parent = process.ppid; process.ppid === parent; ) for (let i = 0; i < 1e7; i++);';

process.exitCode = await runOnOneCore();

async function runOnOneCore() {
  if (process.platform !== 'linux') {
    console.error(`This command needs Linux, found ${process.platform}. Use WSL 2 or a Linux container.`);
    return 1;
  }
  if (!(await ensureInstalled('main'))) return 1;
  await ensureZooKeeperDriver(); // on all cores; `npm test` handles a failure
  const [, core] = /^Cpus_allowed_list:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'));
  const node = ['--cpu-list', core, process.execPath];
  console.error(`Running the tests on core ${core}, beside a busy loop …`);
  const loop = spawn('taskset', [...node, '--eval', BUSY_LOOP], { stdio: 'ignore' });
  loop.on('error', () => undefined); // `run` reports a missing taskset
  const exitCode = await run('taskset', [...node, 'scripts/test.mjs', ...process.argv.slice(2)]);
  loop.kill();
  return exitCode;
}
