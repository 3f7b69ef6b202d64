import { nameOf } from '../docs/compile';
import { readPage } from '../docs/pages';
import type { Server } from '../support/servers/server';
import { until } from '../support/servers/until';
import type { ReaderProject } from './reader-project';
import { commandsOf } from './steps';

const readme = readPage('README.md');

/**
 * Makes the job hold its lock until the test creates the file `finish`, so that a second report always indicates a bug.
 */
const WAIT_FOR_TEST = `
  while (!existsSync('finish')) await sleep(20);
  console.log('The job has finished.');`;

/**
 * Follows the README's installation and quick start. Expects one of two instances to send the report, and to shut down
 * gracefully.
 */
export async function followQuickStart(project: ReaderProject): Promise<void> {
  const advised = new RegExp(`Nest ${project.nest}[^.]*\`(@nestjs/schedule@\\d+)`).exec(readme.text)?.[1];
  for (const command of [...commandsOf(readme, 'install'), ...commandsOf(readme, 'schedule')]) {
    await project.follow(command.replace('@nestjs/schedule', advised ?? '@nestjs/schedule'));
  }

  for (const block of readme.blocks.filter(({ lang }) => lang === 'ts')) {
    const text = block.text
      .replace('import { setTimeout', "import { existsSync } from 'node:fs';\n$&")
      .replace('*/10 *', '* *')
      .replace('pid}.`);', `$& ${WAIT_FOR_TEST}`)
      .replace("sqliteBackend('locks.db')", "$&, shutdownTimeout: '2m'");
    // The first example has no file name, and is only compiled.
    await project.paste(nameOf(block) ?? `src/line-${block.line}.ts`, text);
  }

  const [build, ...starts] = commandsOf(readme, 'start');
  await project.follow(build!);
  const instances = await Promise.all(starts.map((command) => project.start(command)));

  const countInLogs = (words: RegExp): number[] => instances.map((each) => each.log().match(words)?.length ?? 0);
  await until('a report', () => countInLogs(/The report was sent/g).some(Boolean));
  await until('a skip on both instances', () => countInLogs(/ReportJob\.send was skipped: \S+ holds/g).every(Boolean));
  expect(countInLogs(/The report was sent/g).sort()).toEqual([0, 1]);

  const sender = instances.find((each) => each.log().includes('The report was sent'))!;
  await expectGracefulShutdown(project, sender);
}

/**
 * Sends SIGTERM during the job. Without the shutdown hooks, the signal would terminate the process before the job
 * finishes.
 */
async function expectGracefulShutdown(project: ReaderProject, instance: Server): Promise<void> {
  const [, pid] = /sent by process (\d+)/.exec(instance.log())!;
  process.kill(Number(pid), 'SIGTERM');
  await project.run('sleep 1; touch finish');

  await until('the exit of the instance', () => !instance.running);
  expect(instance.log()).toContain('The job has finished.');
}
