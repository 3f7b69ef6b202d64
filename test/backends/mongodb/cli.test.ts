import { MongoClient } from 'mongodb';
import { mongoBackend } from '../../../lib/backends/mongodb';
import { LockService } from '../../../lib/core/lock-service';
import { type MongoServer, startMongo } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { freePort, HOST } from '../../support/servers/ports';
import { Command, type CliResult } from '../../cli/command';

/** Every password in this file contains this text. */
const SECRET = 's3cret';

async function cli(url: string, ...args: string[]): Promise<CliResult> {
  const ended = await new Command(args, { NESTLOCK_URL: url }).ended;
  expect(ended.stdout + ended.stderr).not.toContain(SECRET);
  return ended;
}

whereMongoRuns(describe)('with a MongoDB server', () => {
  let server: MongoServer;
  let url: string;
  let client: MongoClient;
  let application: LockService;

  beforeAll(async () => {
    server = await startMongo({ args: ['--auth'] });
    await server.command({ createUser: 'me', pwd: SECRET, roles: ['readWriteAnyDatabase'] });
    url = `mongodb://me:${SECRET}@${server.address}/shop?authSource=admin`;
    client = new MongoClient(url);
    application = new LockService({ backend: mongoBackend(url), ttl: '10m' });
  });
  afterAll(async () => {
    await application?.close();
    await client?.close();
    await server?.stop();
  });

  test("list shows an application's lock, and run waits until free force-releases it", async () => {
    await application.acquire('report', { label: 'web-1' });
    const waiting = new Command(['run', 'report', '-c', 'echo ran; exit 3'], { NESTLOCK_URL: url });
    await waiting.waitForOutput('waiting for the lock "report"');
    expect((await cli(url, 'list')).stdout).toMatch(/^report +web-1 /m);
    expect(waiting.stdout).toBe('');
    expect(await cli(url, 'free', 'report')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('ended the lock'),
    });
    expect(await waiting.ended).toEqual({ code: 3, stdout: 'ran\n', stderr: expect.not.stringContaining(SECRET) });
  });

  test('--once is recorded in the collection that --table names, until forget removes the record', async () => {
    const options = ['--table', 'own', '--prefix', 'app:'];
    const once = (): Promise<CliResult> => cli(url, 'run', 'import', '--once', '1h', ...options, '-c', 'echo ran');
    expect(await once()).toMatchObject({ code: 0, stdout: 'ran\n' });
    expect(await client.db().collection('own').distinct('_id')).toEqual(['lease:app:import']);
    expect(await once()).toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('To run it again: nestlock forget --prefix="app:" --table="own" "import"'),
    });
    expect((await cli(url, 'forget', 'import', ...options)).stderr).toContain('forgot that "import" was done');
    expect(await once()).toMatchObject({ code: 0, stdout: 'ran\n' });
  });

  test('list, free and forget do not create a collection', async () => {
    const orders = [['list'], ['free', 'k'], ['forget', 'k']];
    for (const order of orders) await cli(url, ...order, '--table', 'typo');
    expect(await client.db().listCollections({ name: 'typo' }).toArray()).toEqual([]);
  });

  test.each([[['list']], [['run', 'k', '-c', 'echo ran']]])(
    'a URL without a database is refused by %j',
    async (args) => {
      const ended = await cli(url.replace('/shop', '/'), ...args);
      expect(ended).toEqual({
        code: 2,
        stdout: '',
        stderr: expect.stringMatching(
          /name no database.* In the CLI, add the database of the application's locks to the URL/,
        ),
      });
    },
  );

  test('a wrong password is reported, and the command is not run', async () => {
    const ended = await cli(url.replace(SECRET, `wrong-${SECRET}`), 'run', 'k', '-c', 'echo ran');
    expect(ended).toEqual({ code: 75, stdout: '', stderr: expect.stringMatching(/authentication failed/i) });
  });
});

test('a MongoDB server that is down is reported with its address', async () => {
  const address = `${HOST}:${await freePort()}`;
  const ended = await cli(`mongodb://me:${SECRET}@${address}/shop`, 'run', 'k', '-c', 'echo ran');
  expect(ended).toEqual({ code: 75, stdout: '', stderr: expect.stringContaining(address) });
});

test.each([
  ['an unescaped character in the password', `me:${SECRET}/${SECRET}@ADDRESS/shop`, 'must be encoded'],
  ['an unknown option', `me:${SECRET}@ADDRESS/shop?replicaSett=set`, 'driver rejected the URL'],
])('a MongoDB URL with %s is a configuration error', async (_, rest, message) => {
  const ended = await cli(`mongodb://${rest.replace('ADDRESS', `${HOST}:${await freePort()}`)}`, 'list');
  expect(ended).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining(message) });
});
