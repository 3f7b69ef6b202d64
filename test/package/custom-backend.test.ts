// Follows docs/backends/custom.md in a project that has only the packed package, so its files cannot use an internal export.
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { codeWith, exampleFiles } from '../docs/pages';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { makeProject, type Project, run } from './project';
import { RUNNERS } from './runners';
import { RESOLUTIONS, typeErrors } from './type-check';

interface VitestReport {
  readonly numPassedTests: number;
  readonly testResults: readonly { readonly assertionResults: readonly { readonly failureMessages: string[] }[] }[];
}

const registration = codeWith('docs/backends/custom.md', 'forRoot(');

const APP_MODULE = `
  import { Module } from '@nestjs/common';
  import { LockModule } from 'nestlock';
  import { LockStore } from './lock-store.js';
  import { PollingBackend } from './polling.backend.js';

  @Module({ imports: [${registration}] })
  export class AppModule {}
`;

const FILES = [
  ...exampleFiles('custom-backend').map(({ where, text }) => ({ name: basename(where), text })),
  { name: 'app.module.ts', text: APP_MODULE },
];

const APPLICATION_TEST = `
  import { setTimeout as sleep } from 'node:timers/promises';
  import { NestFactory } from '@nestjs/core';
  import { LockService } from 'nestlock';
  import { AppModule } from './app.module.js';
  import { LockStore } from './lock-store.js';

  test('the application locks, and releases a late grant before it disconnects', async () => {
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    const locks = app.get(LockService);
    const token = await locks.run('seat', (lock) => lock.fencingToken);

    const order: string[] = [];
    const { acquire, release, close } = LockStore.prototype;
    LockStore.prototype.acquire = function (claim) {
      return acquire.call(this, claim).then((fence) => sleep(200, fence));
    };
    LockStore.prototype.release = function (claim) {
      return release.call(this, claim).finally(() => order.push('release'));
    };
    LockStore.prototype.close = function () {
      order.push('close');
      close.call(this);
    };
    locks.run('unused', () => {}).catch(() => {});
    await app.close();

    expect(order).toEqual(['release', 'close']);
    expect(token).toBe(1n);
  }, 600_000);
`;

let project: Project;
let redis: RedisServer;

beforeAll(async () => {
  redis = await startRedis();
  project = await makeProject({ nest: '12', packages: ['ioredis', ...RUNNERS.vitest] });
  const compilerOptions = { experimentalDecorators: true };
  await writeFile(join(project.dir, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
});
afterAll(() => Promise.all([project?.remove(), redis?.stop()]));

/** Saves the example's files in a folder of the project, with longer times for busy machines. Returns their paths. */
async function paste(folder: string, changes: Record<string, string> = {}): Promise<string[]> {
  const replacements = Object.entries({
    'redis://localhost:6379': redis.url,
    'commandTimeout: 5_000': 'commandTimeout: 60_000',
    'ttl: 3_000,': 'ttl: 3_000, renewedTtl: 9_000,',
    ...changes,
  });
  for (const [original] of replacements) expect(FILES.map(({ text }) => text).join()).toContain(original);

  await mkdir(join(project.dir, folder));
  const saving = FILES.map(async (file) => {
    const path = join(project.dir, folder, file.name);
    const text = replacements.reduce((source, [original, changed]) => source.replaceAll(original, changed), file.text);
    await writeFile(path, text);
    return path;
  });
  return Promise.all(saving);
}

/** Runs the tests of a folder with Vitest. */
async function runTests(folder: string, ...args: string[]): Promise<{ passed: number; failures: string[] }> {
  const reportFile = join(project.dir, folder, 'report.json');
  const options = ['--globals', '--maxConcurrency=20', '--reporter=json', `--outputFile=${reportFile}`];
  const command = ['node_modules/vitest/vitest.mjs', 'run', `${folder}/`, ...options, ...args];
  const exitErrors = await run(command, project.dir).then(
    () => [],
    (error: Error) => [error.message],
  );

  const report = JSON.parse(await readFile(reportFile, 'utf8')) as VitestReport;
  const cases = report.testResults.flatMap(({ assertionResults }) => assertionResults);
  const failures = cases.flatMap(({ failureMessages }) => failureMessages);
  return { passed: report.numPassedTests, failures: failures.length > 0 ? failures : exitErrors };
}

it('the backend compiles against the published declarations', async () => {
  const files = await paste('types');
  const sources = files.filter((file) => !file.endsWith('.spec.ts')); // test/docs compiles that file, with a runner's globals
  expect(typeErrors(sources, RESOLUTIONS.bundler)).toEqual([]);
});

it('the backend passes its conformance test, and locks in an application', async () => {
  await paste('correct');
  await writeFile(join(project.dir, 'correct/app.spec.ts'), APPLICATION_TEST);

  const { passed, failures } = await runTests('correct');

  expect(failures).toEqual([]);
  expect(passed).toBeGreaterThan(80);
  expect(await redis.command('get', 'locks:token')).toBe('2');
});

it('the conformance test fails if deadlines count from the reply', async () => {
  await paste('from-reply', { 'provableUntil(sentAt,': 'provableUntil(systemClock.now(),' });

  const { failures } = await runTests('from-reply', '--testNamePattern=counts from the request');

  expect(failures).toEqual([expect.stringContaining('to count from its request')]);
});
