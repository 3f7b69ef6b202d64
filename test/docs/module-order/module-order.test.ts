// Runs the examples of "Module order" in graceful-shutdown.md on each major version of Nest.
import { join } from 'node:path';
import { reportOf, spawnScript } from '../../support/processes/spawn';
import { postgres, redis } from '../examples';
import { example } from '../pages';
import { codeOf } from '../run';
import type { Arrangement, Results } from './application.fixture';

const SUCCESS: Results = { queue: 'succeeded', cron: 'succeeded', leader: 'succeeded' };
const DATABASE_CLOSED = { cron: expect.stringContaining('Driver not Connected') };

/** Compiles the example that contains `text`, with the test server's address and longer timeouts for busy machines. */
function compileExample(text: string, replace: Record<string, string> = {}): string {
  return codeOf(example('graceful-shutdown', text), {
    "'redis://localhost:6379'": `{ url: '${redis.url}', commandTimeout: '1m' }`,
    "'25s'": "'5m'",
    ...replace,
  });
}

function compileAppModule(text: string): string {
  return compileExample(text, { "host: 'localhost', port: 6379": `host: '${redis.host}', port: ${redis.port}` });
}

function shutDown(nest: string, changes: Partial<Arrangement> = {}): Promise<Results> {
  const arrangement: Arrangement = { appModule: compileAppModule('// Closes last'), globalModule: 'last', ...changes };
  const args = [nest, JSON.stringify(arrangement)];
  return reportOf(spawnScript(join(__dirname, 'application.fixture.ts'), args, { DATABASE_URL: postgres.url }));
}

it.each(['11', '12'])('on Nest %s, running work keeps its locks and its DataSource', async (nest) => {
  expect(await shutDown(nest)).toEqual(SUCCESS);
});

describe('on Nest 10', () => {
  it('running work keeps its locks and its DataSource', async () => {
    const appModule = compileAppModule('class LockingModule');
    expect(await shutDown('10', { appModule })).toEqual(SUCCESS);
  });

  it('the order for later versions closes the DataSource too early', async () => {
    expect(await shutDown('10')).toMatchObject(DATABASE_CLOSED);
  });
});

describe('a leader that adds a job to a queue', () => {
  it.each([
    { nest: '10', text: 'class LockingModule' },
    { nest: '11', text: '// Closes last' },
    { nest: '12', text: '// Closes last' },
  ])('succeeds on Nest $nest if onModuleDestroy awaits stop()', async ({ nest, text }) => {
    const results = await shutDown(nest, { appModule: compileAppModule(text), outbox: { isAwaited: true } });
    expect(results).toEqual({ ...SUCCESS, outbox: 'succeeded' });
  });

  it('fails on Nest 12 with the module order alone', async () => {
    const results = await shutDown('12', { outbox: { isAwaited: false } });
    expect(results).toEqual({ ...SUCCESS, outbox: expect.stringContaining('Connection is closed') });
  });
});

describe.each(['root', 'first'] as const)('if the %s module is global and uses locks', (globalModule) => {
  it('Nest 12 closes the DataSource too early', async () => {
    expect(await shutDown('12', { globalModule })).toMatchObject(DATABASE_CLOSED);
  });

  it('the fallback keeps the DataSource open', async () => {
    const fallback = compileExample('inject: [DataSource]');
    expect(await shutDown('12', { globalModule, fallback })).toEqual(SUCCESS);
  });
});
