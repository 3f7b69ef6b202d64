import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from './npm';
import { run, type Project } from './project';

/**
 * The test runners of a user's project, and the packages that each needs. The Nest CLI sets up ts-jest, or Vitest since Nest 12.
 * `@swc/jest` is resolved from this repository.
 */
export const RUNNERS = {
  'ts-jest': ['jest', 'jest-util', 'ts-jest', 'typescript@5', '@types/jest', 'ioredis-mock'],
  '@swc/jest': [],
  vitest: ['vitest', 'vite'],
};
type Runner = keyof typeof RUNNERS;

/** Checks that each driver loads: startup fails if a backend cannot load its driver, but not if the server is unreachable. */
const SPEC = `
import { LockService, type LockBackend } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';

it.each<[string, () => LockBackend]>([
  ['Redis', () => redisBackend('redis://127.0.0.1:1')],
  ['PostgreSQL', () => postgresBackend('postgres://127.0.0.1:1/app')],
  ['MySQL', () => mysqlBackend('mysql://127.0.0.1:1/app')],
])('boots with %s', async (_, make) => {
  const locks = new LockService({ backend: make() });
  await locks.open();
  await expect(locks.run('k', () => 'ok')).rejects.toThrow('ECONNREFUSED');
  await locks.close();
}, 180_000);
`;

/** Mocks ioredis as the documentation of ioredis-mock describes. */
const MOCKED_SPEC = `
jest.mock('ioredis', () => require('ioredis-mock'));
import { LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';

it('locks in ioredis-mock', async () => {
  const [a, b] = [1, 2].map(() => new LockService({ backend: redisBackend('redis://127.0.0.1:1') }));
  await a.open();
  const lock = await a.acquire('k');
  const waiting = b.run('k', () => 'ok');
  await lock.release();
  expect(await waiting).toBe('ok');
  await Promise.all([a.close(), b.close()]);
}, 180_000);
`;

export function describeRunner(project: () => Project, runner: Runner): void {
  it(`boots each backend in ${runner}`, async () => {
    const { dir } = project();
    await rm(join(dir, 'src'), { recursive: true, force: true }); // another runner's tests
    await mkdir(join(dir, 'src'));
    await writeFile(join(dir, 'src/boot.spec.ts'), SPEC);
    if (runner === 'ts-jest') await writeFile(join(dir, 'src/mocked.spec.ts'), MOCKED_SPEC);
    if (runner === 'vitest') {
      await run(['node_modules/vitest/vitest.mjs', 'run', '--globals'], dir);
      return;
    }
    const places = { paths: [dir, root] };
    const config = {
      moduleFileExtensions: ['js', 'json', 'ts'],
      rootDir: 'src',
      testRegex: '.*\\.spec\\.ts$',
      transform: { '^.+\\.(t|j)s$': require.resolve(runner, places) },
      testEnvironment: 'node',
    };
    const compilerOptions = { module: 'commonjs', target: 'ES2023', esModuleInterop: true, isolatedModules: true };
    await writeFile(join(dir, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
    await writeFile(join(dir, 'jest.config.json'), JSON.stringify(config));
    await run([require.resolve('jest/bin/jest', places), '--config', 'jest.config.json'], dir);
  });
}
