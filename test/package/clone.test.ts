import { execFile } from 'node:child_process';
import { cp, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { npm, root } from './npm';

const exec = promisify(execFile);

let folder: string;
let repository: string;

/** A clone with the files as they are here, committed or not. */
async function makeRepository(): Promise<void> {
  repository = join(folder, 'repository');
  const { stdout } = await exec('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], { cwd: root });
  const copy = (path: string) => cp(join(root, path), join(repository, path)).catch(ignoreMissing);
  await Promise.all(stdout.split('\0').filter(Boolean).map(copy));
}

/** A file that was deleted but not committed. */
function ignoreMissing(error: NodeJS.ErrnoException): void {
  if (error.code !== 'ENOENT') throw error;
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-clone-'));
  await makeRepository();
});

afterAll(() => rm(folder, { recursive: true, force: true }));

it('npm pack builds the package first, on this version of Node.js', async () => {
  await npm(['ci', '--engine-strict', '--ignore-scripts', '--dry-run'], repository); // Yarn refuses what npm warns of
  await npm(['pack'], repository);
  const { stdout } = await exec('tar', ['-tzf', 'nestlock-0.1.0.tgz'], { cwd: repository });
  expect(stdout.split('\n')).toContain('package/dist/index.js');
});

it('the demo needs no more than the packages of the sample app', async () => {
  const { stdout } = await exec('npm', ['run', 'demo', '--', '--buyers', '30', '--seats', '10'], { cwd: repository });
  expect(stdout).toContain('ok      no seat was sold twice: 10 sold of 10');
  const installed = await readFile(join(repository, 'test/node_modules/.package-lock.json'), 'utf8');
  expect(Object.keys((JSON.parse(installed) as { packages: object }).packages).length).toBeLessThan(200);
});
