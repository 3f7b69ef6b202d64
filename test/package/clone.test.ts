import { execFile } from 'node:child_process';
import { mkdtemp, readdir, readFile, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import manifest from '../../package.json';
import { IS_CI_RUN } from '../support/tier';
import { npm } from './npm';
import { copyWorkingTree } from './working-tree';

const exec = promisify(execFile);

let folder: string;
let repository: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-clone-'));
  repository = join(folder, 'repository');
  await copyWorkingTree(repository);
});

afterAll(() => rm(folder, { recursive: true, force: true }));

// The tests share one clone, and run in this order. `npm run test:ci` runs only the test of the demo.

if (!IS_CI_RUN) {
  it('npm pack builds the package first, on this version of Node.js', async () => {
    // Checks `engines` with --engine-strict, because a mismatch that npm only warns about makes Yarn fail.
    await npm(['ci', '--engine-strict', '--ignore-scripts', '--dry-run'], repository);
    await npm(['pack'], repository);
    const { stdout } = await exec('tar', ['-tzf', `nestlock-${manifest.version}.tgz`], { cwd: repository });
    expect(stdout.split('\n')).toContain('package/dist/index.js');
  });
}

it('the demo installs only the packages of the sample app and the manual', async () => {
  // Makes npm install the demo's packages from its cache, because downloading them again can hang on a busy machine.
  const options = { cwd: repository, env: { ...process.env, npm_config_prefer_offline: 'true' } };
  const { stdout } = await exec('npm', ['run', 'demo', '--', '--buyers', '30', '--seats', '10'], options);
  expect(stdout).toContain('ok      no seat was sold twice: 10 sold of 10');
  const installed = await readFile(join(repository, 'test/node_modules/.package-lock.json'), 'utf8');
  const { packages } = JSON.parse(installed) as { packages: Record<string, { dev?: boolean }> };
  const paths = Object.keys(packages);
  expect(paths.filter((path) => packages[path]!.dev)).toEqual([]);
  expect(paths.length).toBeLessThan(205);
});

/** Runs one unit test as a developer does, and checks that an editor finds Jest's types. */
async function expectJestToWork(): Promise<void> {
  const { stderr } = await exec('npx', ['--no', 'jest', 'test/unit/waiting.test.ts'], { cwd: repository });
  expect(stderr).toMatch(/Tests: +\d+ passed/);
  expect(await readdir(join(repository, 'node_modules/@types/jest'))).toContain('index.d.ts');
}

if (!IS_CI_RUN) {
  it("the demo's packages do not replace Jest", expectJestToWork);

  it.each(['install', 'ci'])("npm %s deletes none of the tests' packages, and keeps them linked", async (command) => {
    const testPackages = await realpath(join(repository, 'test/node_modules'));
    const filesBefore = await readdir(testPackages, { recursive: true });
    await npm([command], repository);
    expect(await readdir(testPackages, { recursive: true })).toHaveLength(filesBefore.length);
    expect(await realpath(join(repository, 'node_modules/@nestjs/core'))).toBe(join(testPackages, '@nestjs/core'));
  });

  it("Jest runs with only the root's packages, as after npm ci in a new clone", async () => {
    await rm(join(repository, 'test/node_modules'), { recursive: true });
    await npm(['ci'], repository);
    await expectJestToWork();
  });
}
