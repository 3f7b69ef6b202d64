import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import ts from 'typescript';
import { readPage } from '../docs/pages';
import { Server } from '../support/servers/server';
import { until } from '../support/servers/until';
import { compiled, fixture } from './compiled';
import { cachedFolder } from './cached-folder';
import { nodeOf } from './node-versions';
import { npm } from './npm';
import { makeProject, type Project } from './project';

const PM2 = 'pm2@7.0.4';

let project: Project;
let bin: string;

beforeAll(async () => {
  const making = makeProject({ nest: '12', packages: ['@nestjs/platform-express', '@nestjs/schedule'] });
  const folder = await cachedFolder(PM2, (made) => npm(['install', '--prefix', made, '--ignore-scripts', PM2], made));
  bin = join(folder, 'node_modules/pm2/bin');
  project = await making;
});

afterAll(() => project?.remove());

/**
 * Compiles the README's job, changed to fire every second but to run only once per hour. The test takes less than an hour, so a second run
 * always indicates a bug, even if a worker starts late.
 */
function program(file: string): string {
  const { text } = readPage('README.md').blocks.find(({ notes }) => notes.get('run') === 'readme')!;
  const changed = text
    .replace('*/10 *', '* *')
    .replace("('report')", "('report', { period: '1h' })")
    .replace('locks.db', file);
  return compiled(changed + fixture('worker'), ts.ModuleKind.CommonJS);
}

it('four workers of PM2 run a job once', async () => {
  const node = await nodeOf('24'); // test/backends/sqlite/packed.test.ts covers the other versions
  const script = join(project.dir, 'main.cjs');
  await writeFile(script, program(join(project.dir, 'locks.db')));
  const command = (home: string, name: string, ...args: string[]): readonly string[] => {
    const env = ['env', '-u', 'NODE_OPTIONS', 'NO_COLOR=1', `PM2_HOME=${home}`];
    return [...env, node, join(bin, name), ...args];
  };
  const pm2 = new Server(
    {
      name: 'pm2',
      command: ({ folder }) => command(folder, 'pm2-runtime', 'start', script, '-i', '4'), // not as a daemon, which could outlive the test
      ready: /watches/,
    },
    0,
  );
  const pids = (words: RegExp): number[] => [...pm2.log().matchAll(words)].map(([, pid]) => Number(pid));
  const reporters = () => pids(/The report was sent by process (\d+)\./g);
  const watchers = () => pids(/Process (\d+) watches/g);
  const skippers = () => new Set(pids(/\[Nest\] (\d+) .*ReportJob\.send was skipped/g));
  try {
    await pm2.start();
    await until('four workers that leave the report to one', () => reporters().length > 0 && skippers().size === 4);
    expect([reporters().length, watchers().length]).toEqual([1, 1]);

    // Kills the workers that ran the two jobs. The finished report job must not run again, because its success is recorded in the store.
    // The unfinished watch job must be restarted by another worker.
    const killed = new Set([...reporters(), ...watchers()]);
    for (const pid of killed) process.kill(pid, 'SIGKILL');
    await until('another one that watches', () => watchers().length === 2);
    await until('new workers', () => skippers().size >= 4 + killed.size);

    const old = skippers();
    const [env, ...reload] = command(pm2.folder, 'pm2', 'reload', 'all');
    await promisify(execFile)(env!, reload);
    await until('four new workers', () => skippers().size >= old.size + 4);
    await until('one of them that watches', () => !old.has(watchers().at(-1)!));
    expect(reporters()).toHaveLength(1);
  } finally {
    await pm2.kill();
    await pm2.stop();
  }
});
