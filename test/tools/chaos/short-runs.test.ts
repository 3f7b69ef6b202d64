import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import { LockService } from '../../../lib/core/lock-service';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { whereNetworksWork } from '../../support/servers/network';

/** The number of concurrent runs. More runs would only compete for the CPU. */
const PERMITS = 3;
const machine = new LockService({ backend: memoryBackend(), waitTimeout: Infinity });
const ROOT = join(__dirname, '../../..');

async function chaos(...args: readonly string[]): Promise<{ readonly code: unknown; readonly output: string }> {
  const command = ['--require', './scripts/typescript.cjs', 'test/tools/chaos/main.ts', ...args];
  const child = spawn(process.execPath, command, { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'] });
  const output = text(child.stdout);
  const [code] = (await once(child, 'exit')) as unknown[];
  return { code, output: await output };
}

/** Runs the chaos test for 18 s, and returns its output. Throws if the run fails. Use `npm run chaos` for longer runs. */
async function shortRun(backend: string, ...options: readonly string[]): Promise<string> {
  const args = ['--backend', backend, '--minutes', '0.3', '--seed', '47', ...options];
  const { code, output } = await machine.run('machine', () => chaos(...args), { permits: PERMITS });
  if (code !== 0) throw new Error(output);
  return output;
}

async function keepsItsPromises(backend: string): Promise<void> {
  const output = await shortRun(backend, '--members', '2');
  expect(output).toMatch(/^broken promises +0$/m);
  expect(Number(/^sections +(\d+)$/m.exec(output)![1])).toBeGreaterThan(10);
  expect(/^faults +(.+)$/m.exec(output)![1]!.split(',').length).toBeGreaterThan(2);
}

// These lists cover each store and each pessimistic SQL strategy. The `PARTITIONED` deployments get partitions on top of other faults.
const UNPARTITIONED = [
  'sqlite',
  'redis-restarts',
  'mysql-transaction',
  'postgres-lease-batches',
  'mysql-lease-batches',
];
const PARTITIONED = ['redis-sentinel-parted', 'zookeeper-backlog-parted', 'postgres-lease-parted'];
const NAME = '%s keeps its promises under random faults';
test.concurrent.each(UNPARTITIONED)(NAME, keepsItsPromises);
whereNetworksWork(test.concurrent).each(PARTITIONED)(NAME, keepsItsPromises);
// Test only a standalone MongoDB server, because a replica set takes longer to elect a primary than these runs last.
whereMongoRuns(test.concurrent).each(['mongodb'])(NAME, keepsItsPromises);

test.concurrent('a transaction keeps its promises beside the last release', async () => {
  const output = await shortRun('postgres-transaction', '--members', '2', '--mixed');
  expect(output).toMatch(/^sections on the release +[1-9]/m);
});

test.concurrent('"nestlock run" keeps its promises under random faults', async () => {
  const output = await shortRun('redis', '--command');
  expect(output).toMatch(/^[1-9]\d* runs, overlaps: 0,.* broken promises: 0, faults:(.*,){5}/m);
});

test.concurrent.each([
  ['no backend', [], '--backend'],
  ['an unknown backend', ['--backend', 'floppy'], '"floppy"'],
  ['a duration of zero', ['--backend', 'redis', '--minutes', '0'], '--minutes'],
  ['an invalid seed', ['--backend', 'redis', '--seed', 'x'], '--seed'],
  ['a backend that the command does not know', ['--command', '--backend', 'redis-cluster'], '"redis-cluster"'],
  ['mixed versions of the command', ['--command', '--backend', 'redis', '--mixed'], 'got both'],
  ['mixed versions in one process', ['--backend', 'redis', '--members', '1', '--mixed'], 'at least 2'],
  ['an unknown option', ['--minuets', '3'], '--minuets'],
])('the command refuses %s, and explains its options', async (_, args, expected) => {
  const { code, output } = await chaos(...args);
  expect(code).toBe(2);
  expect(output).toContain(expected);
  expect(output).toContain('npm run chaos --');
});
