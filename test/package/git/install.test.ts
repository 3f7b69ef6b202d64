// Installs the package from a Git URL, so npm must build it with the `prepare` script. Needs a Node.js with `node:sqlite`.
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { npm, root } from '../npm';
import { run } from '../project';
import { outputOf } from '../../tools/matrix/command';

let folder: string;
let project: string;

/**
 * Commits the working tree to a new Git repository, and returns the commit's URL. The project's own repository is not used, because `npm
 * run test:matrix` runs in a copy of the files that is not a Git repository.
 */
async function commitWorkingTree(repository: string): Promise<string> {
  // Removes the GIT_* variables, which would point to the developer's repository if the tests ran in a Git hook.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('GIT_')));
  const config = ['user.name=test', 'user.email=test@example.com', 'commit.gpgsign=false'].flatMap((c) => ['-c', c]);
  const git = (...args: string[]): Promise<string> =>
    outputOf('git', [...config, '--git-dir', repository, '--work-tree', root, ...args], { cwd: root, env });
  await outputOf('git', ['init', '--bare', repository], { env });
  await git('add', '--all');
  await git('commit', '--quiet', '--no-verify', '--message', 'Add the working tree');
  return `git+${pathToFileURL(repository).href}#${(await git('rev-parse', 'HEAD')).trim()}`;
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-git-'));
  project = join(folder, 'project');
  await mkdir(project);
  await writeFile(join(project, 'package.json'), '{ "private": true }');
  await npm(['install', await commitWorkingTree(join(folder, 'nestlock.git'))], project);
});

afterAll(() => rm(folder, { recursive: true, force: true }));

describe('the package installed from a Git URL', () => {
  it.each([
    ['require', 'main.cjs', "const { LockService, memoryBackend } = require('nestlock/core');"],
    ['import', 'main.mjs', "import { LockService, memoryBackend } from 'nestlock/core';"],
  ])('loads with %s and acquires a lock', async (_, file, load) => {
    const source = `${load}
      new LockService({ backend: memoryBackend() }).run('report', (lock) => console.log(lock.keys.join()));`;
    await writeFile(join(project, file), source);
    expect(await run([file], project)).toBe('report\n');
  });

  it('has a CLI that runs a command under a lock', async () => {
    const args = ['run', 'report', '--url', join(project, 'locks.db'), '--', 'echo', 'sent'];
    expect(await outputOf(join(project, 'node_modules/.bin/nestlock'), args, { cwd: project })).toBe('sent\n');
  });
});
