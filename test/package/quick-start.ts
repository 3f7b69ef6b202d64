import { nameOf } from '../docs/compile';
import { readPage } from '../docs/pages';
import { until } from '../support/servers/until';
import type { ReaderProject } from './reader-project';
import { commandsOf } from './steps';

const readme = readPage('README.md');

/** Follows the README's installation and quick start, and expects one of two instances to send the report. */
export async function followQuickStart(project: ReaderProject): Promise<void> {
  const advised = new RegExp(`Nest ${project.nest}[^.]*\`(@nestjs/schedule@\\d+)`).exec(readme.text)?.[1];
  for (const command of [...commandsOf(readme, 'install'), ...commandsOf(readme, 'schedule')]) {
    await project.follow(command.replace('@nestjs/schedule', advised ?? '@nestjs/schedule'));
  }

  for (const block of readme.blocks.filter(({ lang }) => lang === 'ts')) {
    // Changes the job to fire every second and to hold its lock for the whole test, so that a second report always indicates a bug.
    const text = block.text.replace('*/10 *', '* *').replace('pid}.`);', 'pid}.`); await sleep(3_600_000);');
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
}
