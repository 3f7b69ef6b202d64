// Runs the examples of "Module order" in graceful-shutdown.md on each major version of Nest.
import { join } from 'node:path';
import { reportOf, spawnScript } from '../../support/processes/spawn';
import { postgres, redis } from '../examples';
import { example } from '../pages';
import { codeOf } from '../run';
import type { Arrangement, Results } from './application.fixture';

const SUCCESS: Results = { queue: 'succeeded', cron: 'succeeded', leader: 'succeeded' };
const DATABASE_CLOSED = { cron: expect.stringContaining('Driver not Connected') };

/**
 * Compiles the root module with the test server's address and longer timeouts for busy machines.
 */
function compileAppModule(): string {
  return codeOf(example('graceful-shutdown', '// 1. The database'), {
    "'redis://localhost:6379'": `{ url: '${redis.url}', commandTimeout: '1m' }`,
    "'25s'": "'5m'",
    "host: 'localhost', port: 6379": `host: '${redis.host}', port: ${redis.port}`,
  });
}

function shutDown(nest: string, changes: Partial<Arrangement> = {}): Promise<Results> {
  const arrangement: Arrangement = { appModule: compileAppModule(), globalModule: 'last', ...changes };
  const args = [nest, JSON.stringify(arrangement)];
  const env = { DATABASE_URL: postgres.url, REDIS_URL: redis.url };
  return reportOf(spawnScript(join(__dirname, 'application.fixture.ts'), args, env));
}

describe.each(['11', '12'])('on Nest %s', (nest) => {
  it('running work keeps its locks and its DataSource', async () => {
    expect(await shutDown(nest)).toEqual(SUCCESS);
  });

  it("running work keeps the locks of a named module, and the application's own database module", async () => {
    expect(await shutDown(nest, { hasNamedModule: true, hasOwnDatabase: true })).toEqual(SUCCESS);
  });

  it('a leader can add a job to a queue if onModuleDestroy awaits stop()', async () => {
    const results = await shutDown(nest, { outbox: { isAwaited: true } });
    expect(results).toEqual({ ...SUCCESS, outbox: 'succeeded' });
  });
});

it('on Nest 12, the module order alone does not let a leader add a job to a queue', async () => {
  const results = await shutDown('12', { outbox: { isAwaited: false } });
  expect(results).toEqual({ ...SUCCESS, outbox: expect.stringContaining('Connection is closed') });
});

it.each(['root', 'first'] as const)(
  'on Nest 12, the DataSource closes too early if the %s module is global and uses locks',
  async (globalModule) => {
    expect(await shutDown('12', { globalModule })).toMatchObject(DATABASE_CLOSED);
  },
);
