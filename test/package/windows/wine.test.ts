// Runs the packed package on Node.js for Windows, under Wine. Wine's taskkill cannot terminate a process tree, so that case is simulated
// in test/cli/platforms.test.ts instead.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { transformSync } from '@swc/core';
import { Job } from '../../cli/job';
import { blockToRun, blockWith } from '../../docs/pages';
import { root } from '../npm';
import { makeProject, type Project } from '../project';
import { SQLITE_CONFORMANCE } from '../../backends/sqlite/packed-conformance';
import { until } from '../../support/servers/until';
import { windowsPath, type WindowsProcess, Wine } from './wine';

let wine: Wine;
let project: Project;

beforeAll(async () => {
  // Builds the package, because `npm run test:matrix` runs this test in a copy of the sources without the build output.
  execFileSync(process.execPath, [join(root, 'scripts/build.mjs'), 'lib', '--prepare']);
  [wine, project] = await Promise.all([
    Wine.start(),
    makeProject({ nest: '12', packages: ['@nestjs/schedule'], byNpm: true }),
  ]);
});

afterAll(async () => {
  await wine?.stop();
  await project?.remove();
});

const write = (name: string, source: string): void => writeFileSync(join(project.dir, name), source);
const node = (...args: string[]): WindowsProcess => wine.spawn(['node', ...args], project.dir);

it("the README's quick start sends each report from one of two instances", async () => {
  const { text } = blockToRun('README.md', 'readme');
  // Joins both files of the quick start, without the controller and the service that the Nest CLI generates.
  const appModule = blockWith('README.md', '// src/app.module.ts')
    .text.replace(/^import .* from '\.\/.*\n/gm, '')
    .replace('[AppController]', '[]')
    .replace('AppService, ', '');
  // Changes the job to fire every second and to hold its lock for the whole test, so that a second report always indicates a bug.
  const source = `${text.replace('*/10 *', '* *').replace('pid}.`);', 'pid}.`); await sleep(3_600_000);')}
    ${appModule}
    await (await import('@nestjs/core')).NestFactory.createApplicationContext(AppModule);`;
  const jsc = {
    target: 'es2022',
    parser: { syntax: 'typescript', decorators: true },
    transform: { decoratorMetadata: true },
  } as const;
  write('main.mjs', transformSync(source, { swcrc: false, jsc }).code);
  const instances = [node('main.mjs'), node('main.mjs')];
  try {
    for (const each of instances) await each.prints('ReportJob.send was skipped');
    const reports = (): number[] => instances.map(({ output }) => output.match(/The report was sent/g)?.length ?? 0);
    await until('a report', () => reports().includes(1));
    await sleep(2_000);
    expect(reports().sort()).toEqual([0, 1]);
    expect(instances[0]!.output).toContain(`Locks are kept in the file ${windowsPath(project.dir)}\\locks.db`);
    expect(instances[0]!.output).not.toContain('WARN');
  } finally {
    for (const each of instances) each.signal('SIGKILL');
  }
});

it('the SQLite backend passes the conformance kit', async () => {
  write('cases.cjs', SQLITE_CONFORMANCE);
  // Runs only 4 cases at a time. File operations are slow under Wine, so more cases would block the event loop for seconds.
  const output = await wine.output(['node', '--no-warnings', 'cases.cjs', '4'], project.dir);
  const { played, failed } = JSON.parse(output) as { played: number; failed: string[] };
  expect(failed).toEqual([]);
  expect(played).toBeGreaterThan(100);
});

describe('the CLI', () => {
  const cli = (name: string, key: string, ...args: string[]): WindowsProcess => {
    const url = windowsPath(join(project.dir, 'cli.db')).replaceAll('\\', '/');
    return node('node_modules/nestlock/dist/cli/main.js', name, key, '--url', url, ...args);
  };

  /** Starts a command that appends to a file until one second after Ctrl+C. */
  async function startJob(key: string, ttl: string): Promise<{ run: WindowsProcess; job: Job }> {
    write(
      'job.cjs',
      `
      const log = (line) => require('node:fs').appendFileSync(process.argv[2], line + '\\n');
      setInterval(log, 20, 'working');
      process.on('SIGINT', () => log('SIGINT') ?? setTimeout(() => log('done') ?? process.exit(3), 1_000));`,
    );
    const job = new Job(project.dir, key);
    const run = cli('run', key, '--ttl', ttl, '--', 'node', 'job.cjs', key);
    await job.waitUntilRunning();
    return { run, job };
  }

  /** Runs a second command under the same key. Returns how many lines `job` writes after that command has acquired the lock. */
  async function overlapWithNextHolder(key: string, job: Job): Promise<number> {
    const next = cli('run', key, '--', 'node', '-e', 'setTimeout(() => {}, 500)');
    await next.prints('has the lock');
    const before = job.lines.length;
    expect(await next.exited).toBe(0);
    return job.lines.length - before;
  }

  it.each([
    ['a program', ['--', 'node', '-e', 'console.log("ran"); process.exit(7)']],
    ['a batch file', ['--', 'job.cmd']],
    ['a command line', ['-c', 'echo ran&& exit 7']],
  ])('returns the exit code of %s, and prints nothing else with --quiet', async (_, command) => {
    write('job.cmd', '@echo ran\r\n@exit 7\r\n');
    const run = cli('run', 'exit', '--quiet', ...command);
    expect({ code: await run.exited, output: run.output.trim() }).toEqual({ code: 7, output: 'ran' });
  });

  it('skips a command while the lock is held, and lets the holder finish after Ctrl+C', async () => {
    const { run, job } = await startJob('interrupted', '1m');
    const skipped = cli('run', 'interrupted', '--skip', '-c', 'exit 1');
    expect(await skipped.exited).toBe(0);
    expect(skipped.output).toContain('not run');
    run.pressCtrlC();
    expect(await overlapWithNextHolder('interrupted', job)).toBe(0);
    expect(job.signals).toEqual(['SIGINT']);
    expect(job.lines.at(-1)).toBe('done');
    expect(await run.exited).toBe(3);
  });

  it('exits with 130 if Ctrl+C interrupts the wait', async () => {
    const { run } = await startJob('waiting', '1m');
    const waiter = cli('run', 'waiting', '-c', 'exit 1');
    await waiter.prints('waiting for the lock');
    waiter.pressCtrlC();
    expect(await waiter.exited).toBe(130);
    run.pressCtrlC();
    await run.exited;
  });

  it('terminates the command after a force-release', async () => {
    const { run, job } = await startJob('freed', '9s');
    expect(await cli('free', 'freed').exited).toBe(0);
    expect(await run.exited).toBe(76);
    expect(await overlapWithNextHolder('freed', job)).toBe(0);
  });

  it.each(['SIGKILL', 'SIGSTOP'] as const)(
    'terminates the command before the lock expires after %s',
    async (signal) => {
      const { run, job } = await startJob(signal, '9s');
      run.signal(signal);
      const overlap = await overlapWithNextHolder(signal, job);
      run.signal('SIGCONT');
      expect(overlap).toBe(0);
      expect(await run.exited).toBe(signal === 'SIGSTOP' ? 76 : null);
    },
  );
});
