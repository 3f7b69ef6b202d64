import ts from 'typescript';
import { blockToRun } from '../docs/pages';
import { compiled, fixture } from './compiled';
import { describeEntries, describeTypes } from './entries';
import { describeHandlers } from './handler-cases';
import { NODES, thisNode } from './node-versions';
import { makeProject, type Project } from './project';
import { describeRunner, RUNNERS, type Runner } from './runners';
import { describeShop, shop } from './shop-cases';

/**
 * Defines the tests for one version of Nest. Each version has its own test file, so that the versions run in parallel.
 *
 * @param resolution - the usual module resolution of projects with this version
 * @param runner - the test runner of the project
 */
export function describeOnNest(nest: '10' | '11', resolution: string, runner: Runner): void {
  let project: Project;

  beforeAll(async () => {
    const drivers = [runner === 'ts-jest' ? 'ioredis@5' : 'ioredis', 'pg', 'mysql2']; // ioredis-mock needs ioredis 5
    const packages = [
      '@nestjs/platform-express',
      '@nestjs/platform-fastify',
      '@nestjs/terminus@11',
      ...drivers,
      ...RUNNERS[runner],
    ];
    project = await makeProject({ nest, packages });
  });

  afterAll(() => project?.remove());

  describe(`on Nest ${nest}`, () => {
    describeTypes(() => project, { shop }, [resolution]);
    describeEntries(() => project, thisNode);
    describeRunner(() => project, runner);
    describeHandlers(() => project);
    it('has the health check of docs/guide/health.md, with Terminus 11', async () => {
      const controller = blockToRun('docs/guide/health.md', 'health check');
      const program = compiled(controller.text + fixture('health'), ts.ModuleKind.CommonJS);
      const up = { locks: { status: 'up' } };
      const down = { locks: { status: 'down', message: 'LOCK_UNAVAILABLE' } };
      const answers = [200, 503, 200].map((status) => [status, status === 200 ? up : down]);
      expect(JSON.parse(await project.run('health.cjs', program))).toEqual(answers);
    });
    it('logs a skipped run at the level debug', async () => {
      const program = `require('reflect-metadata');
        const { NestFactory } = require('@nestjs/core');
        const { DistributedLock, LockModule, LockService, memoryBackend } = require('nestlock');
        class Job { async run() {} }
        DistributedLock('job', { onBusy: 'skip' })(Job.prototype, 'run');
        async function main(logger) {
          const module = { module: class {}, imports: [LockModule.forRoot({ backend: memoryBackend() })], providers: [Job] };
          const app = await NestFactory.createApplicationContext(module, logger && { logger });
          const lock = await app.get(LockService).acquire('job', { label: String(logger) });
          await app.get(Job).run();
          await lock.release();
          await app.close();
        }
        main(undefined).then(() => main(['log'])).then(() => main(['debug', 'log']));`;
      const skipped = /DEBUG.*Job\.run was skipped: (\S+) holds the lock "job"/g;
      const holders = [...(await project.run('skipped.cjs', program)).matchAll(skipped)].map(([, holder]) => holder);
      expect(holders).toEqual(['undefined', 'debug,log']);
    });
    describe.each(NODES)('on %s', (_, node) => describeShop(() => project, node));
  });
}
