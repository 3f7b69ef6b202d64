import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { redisBackend } from '../../../lib/backends/redis';
import { LockService } from '../../../lib/core/lock-service';
import { Command } from '../../cli/command';
import { EXPIRING_TTL, Job } from '../../cli/job';
import { startRedis } from '../../support/servers/redis';
import { bun, oldestNode } from '../../package/node-versions';
import { makeProject, type Project } from '../../package/project';
import { SQLITE_CONFORMANCE } from './packed-conformance';

let project: Project;
beforeAll(async () => {
  project = await makeProject({ nest: '12', packages: ['ioredis'] });
});
afterAll(() => project?.remove());

it('the SQLite of the oldest supported Node.js keeps locks as every store does', async () => {
  const { played, failed } = JSON.parse(await project.run('cases.cjs', SQLITE_CONFORMANCE, await oldestNode())) as {
    played: number;
    failed: string[];
  };
  expect(failed).toEqual([]);
  expect(played).toBeGreaterThan(100);
});

const cliOn = (runtime: string, url: string, ...args: string[]): Command =>
  new Command(args, { NESTLOCK_URL: url, DO_NOT_TRACK: '1' }, [
    runtime,
    join(project.dir, 'node_modules/nestlock/dist/cli/main.js'),
  ]);

it('the CLI prints no warning of Node.js about SQLite', async () => {
  const [node, file] = [await oldestNode(), join(project.dir, 'quiet.db')];
  await cliOn(node, file, 'run', 'k', '--', 'true').ended; // creates the file, so that the next run prints no location warning
  expect(await cliOn(node, file, 'run', 'k', '--quiet', '--', 'true').ended).toEqual({
    code: 0,
    stdout: '',
    stderr: '',
  });
  const { stderr } = await cliOn(node, file, 'run', 'k', '--json', '--', 'true').ended;
  expect(JSON.parse(stderr)).toEqual({ event: 'acquired', key: 'k' });
});

describe('on Bun', () => {
  it('the SQLite backend is refused before it opens the file', async () => {
    const file = join(project.dir, 'bun.db');
    const { code, stdout, stderr } = await cliOn(await bun(), file, 'run', 'k', '--', 'echo', 'ran').ended;
    expect({ code, stdout, stderr }).toEqual({
      code: 2,
      stdout: '',
      stderr: expect.stringContaining('does not support Bun'),
    });
    expect(existsSync(file)).toBe(false);
  });

  it('a guard that starts long after the CLI still terminates the command before the lock expires', async () => {
    const redis = await startRedis();
    const locks = new LockService({ backend: redisBackend({ url: redis.url, commandTimeout: '15s' }) });
    const job = new Job(project.dir, 'job');
    const lock = await locks.acquire('k');
    const run = cliOn(await bun(), redis.url, 'run', 'k', '--ttl', EXPIRING_TTL, '--', ...job.words('never'));
    try {
      await run.waitForOutput('waiting for the lock');
      await sleep(3_000);
      await lock.release();
      await job.waitUntilRunning();
      run.signal('SIGSTOP');
      expect(await job.linesWhileLocked(locks, 'k')).toBe(0);
    } finally {
      run.signal('SIGCONT');
      await run.ended;
      await locks.close();
      await redis.stop();
    }
  });
});
