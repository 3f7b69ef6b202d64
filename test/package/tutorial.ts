import { nameOf } from '../docs/compile';
import { lockedWishlists } from '../docs/locked-wishlists';
import { type Block, readPage } from '../docs/pages';
import type { ReaderProject } from './reader-project';
import { commandsIn, commandsOf } from './steps';

const tutorial = readPage('docs/getting-started.md');

/** Makes the call to the catalogue last until two requests have read the wishlist, so that even a slow machine shows the race condition. */
const WAIT_FOR_BOTH = `
  await writeFile('reading', 'x', { flag: 'a' });
  while ((await readFile('reading')).length < 2) await sleep(20);`;

const LONG_TIMEOUTS = "sqliteBackend({ file: 'locks.db', commandTimeout: '1m' }), waitTimeout: '2m'";

/**
 * Follows the tutorial's files and commands in their order, and compares each output with the page. nestlock must be
 * installed. test/docs/getting-started.test.ts runs the tutorial's test and its switch to Redis.
 */
export async function followTutorial(project: ReaderProject): Promise<void> {
  const compared: Block[] = [];

  for (const [index, block] of tutorial.blocks.entries()) {
    const file = block.lang === 'diff' ? lockedWishlists() : block;
    const name = nameOf(file);
    const step = block.notes.get('step');

    if (name !== undefined) {
      await project.paste(name, forBusyMachines(file.text));
    } else if (step === 'generate') {
      for (const command of commandsIn(block)) await project.follow(command);
    } else if (step === 'send') {
      const expected = tutorial.blocks[index + 1]!;
      const output = await send(project, block);
      expect([expected.where, linesOf(output)]).toEqual([expected.where, linesOf(expected.text)]);
      compared.push(expected);
    }
  }

  expect(compared).toHaveLength(2);
  expect(compared).toEqual(tutorial.blocks.filter(({ lang }) => lang === 'text'));
}

function forBusyMachines(source: string): string {
  const isLocked = source.includes('@DistributedLock');
  const patient = source.replace("sqliteBackend('locks.db')", LONG_TIMEOUTS);
  return isLocked ? patient : patient.replace('await sleep(1_000);', `$& ${WAIT_FOR_BOTH}`);
}

/** Builds the project, restarts both instances, and runs the block's `curl` commands against them. Returns the output. */
async function send(project: ReaderProject, block: Block): Promise<string> {
  const [build, ...starts] = commandsOf(tutorial, 'start');
  await project.stopInstances();
  await project.follow(build!);

  const ports = new Map<string, number>();
  const starting = starts.map(async (command) => {
    const instance = await project.start(command);
    ports.set(/PORT=(\d+)/.exec(command)![1]!, instance.port);
  });
  await Promise.all(starting);

  const script = block.text.replace(/localhost:(\d+)/g, (_, port: string) => `localhost:${ports.get(port)}`);
  return project.run(`set -e; export no_proxy=localhost\n${script}`);
}

/** Splits an output into its responses, and sorts them. Two `curl` processes print in any order, and their line breaks too. */
function linesOf(output: string): string[] {
  const lines = output.replaceAll('}{', '}\n{').split('\n');
  return lines.filter((line) => line !== '').sort();
}
