import ts from 'typescript';
import { blockToRun } from '../docs/pages';
import { compiled, fixture } from './compiled';
import { describeEntries, describeTypes } from './entries';
import { describeHandlers } from './handler-cases';
import { NODES, thisNode } from './node-versions';
import { makeProject, type Project } from './project';
import { describeRunner, RUNNERS } from './runners';
import { describeShop, shop } from './shop-cases';

let project: Project;

beforeAll(async () => {
  const drivers = ['ioredis@5', 'pg', 'mysql2']; // ioredis-mock needs ioredis 5
  const packages = [
    '@nestjs/platform-express',
    '@nestjs/platform-fastify',
    '@nestjs/terminus@11',
    ...drivers,
    ...RUNNERS['ts-jest'],
  ];
  project = await makeProject({ nest: '11', packages });
});

afterAll(() => project?.remove());

describe('on Nest 11', () => {
  describeTypes(() => project, { shop }, ['node10', 'nodenext']);
  describeEntries(() => project, thisNode);
  describeRunner(() => project, 'ts-jest');
  describeRunner(() => project, '@swc/jest');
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
