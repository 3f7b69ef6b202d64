import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connectInspector } from '../backends/zookeeper/harness';
import { startMariaDb } from '../support/servers/mariadb';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import type { Server } from '../support/servers/server';
import { startZooKeeper } from '../support/servers/zookeeper';
import type { Answers } from './answers.fixture';
import { compareAnswers } from './compare-answers';
import { expectCompatible } from './expect-compatible';
import { KNOWN_DIFFERENCES } from './known-differences';
import { spawnIn } from './spawn';
import { present, releases, testedOf, type Version } from './versions';

const PROGRAMS = readdirSync(join(__dirname, 'programs'));

const servers: Server[] = [];
const answers = new Map<Version, Readonly<Record<string, Answers>>>();
/** The standard error output of each version, which includes the text of its warnings. */
const logs = new Map<Version, string>();

/**
 * Starts the servers, and runs the files in programs/ with each version of nestlock. Each version gets its own Redis server and
 * ZooKeeper path. The SQL servers are shared, and each program creates its own databases.
 *
 * The versions run one at a time, so that the load does not grow with each release. An overloaded server causes warnings at startup,
 * which would count as differences between the versions.
 */
beforeAll(async () => {
  const start = async <T extends Server>(starting: Promise<T>): Promise<T> => {
    const server = await starting;
    servers.push(server);
    return server;
  };
  const [postgres, mariadb, zookeeper] = await Promise.all([
    start(startPostgres({ conf: ['max_connections = 400'] })),
    // On a busy machine, a process that is still loading modules can need more than the default 10 s for a handshake.
    start(startMariaDb({ conf: ['connect_timeout=120'] })),
    start(startZooKeeper({ conf: ['extendedTypesEnabled=true'] })),
  ]);
  const versions = [...testedOf(releases), present];

  const { inspector } = await connectInspector([zookeeper]);
  const paths = versions.map(({ name }) => inspector.create(`/${name}`, '', 0));
  await Promise.all(paths).finally(() => inspector.close());

  for (const version of versions) {
    const redis = await start(startRedis());
    const env = {
      REDIS_URL: redis.url,
      POSTGRES_URL: postgres.url,
      MYSQL_URL: mariadb.url,
      ZOOKEEPER_URL: `${zookeeper.connectString}/${version.name}`,
    };
    answers.set(version, await ask(version, env));
    await dropDatabases(postgres);
  }
}, 1_800_000);

afterAll(() => Promise.all(servers.map((server) => server.stop())));

/** Drops the databases of the programs. Those of all versions would take about 1 GB, and writing them would slow the other servers. */
async function dropDatabases(postgres: PostgresServer): Promise<void> {
  const rows = await postgres.query<{ datname: string }>("SELECT datname FROM pg_database WHERE datname ~ '^app_'");
  for (const { datname } of rows) await postgres.query(`DROP DATABASE ${datname} WITH (FORCE)`);
}

async function ask(version: Version, env: NodeJS.ProcessEnv): Promise<Readonly<Record<string, Answers>>> {
  const child = await spawnIn(version, 'answers.fixture.ts', [], env);
  const printed = text(child.stderr!);
  const died = once(child, 'exit').then(async () => Promise.reject(new Error(`${version.name}: ${await printed}`)));
  const [given] = (await Promise.race([once(child, 'message'), died])) as [Readonly<Record<string, Answers>>];
  died.catch(() => undefined);
  child.kill('SIGKILL');
  logs.set(version, await printed);
  return given;
}

describe.each(PROGRAMS)('%s', (program) => {
  const given = (version: Version): Answers => answers.get(version)![program]!;

  it.each(testedOf(releases))('works as with $name', (release) => {
    const differences = KNOWN_DIFFERENCES.filter((each) => each.release === release.name && each.program === program);
    const known = differences.flatMap(({ questions }) => questions);

    const problems = compareAnswers(given(release), given(present), known);

    if (problems.length > 0) console.error(`${release.name}:\n${logs.get(release)}\npresent:\n${logs.get(present)}`);
    expect(Object.keys(given(release))).not.toEqual([]);
    expectCompatible(problems, 'test/compat/known-differences.ts');
  });
});

it('each known difference names a release and a program', () => {
  for (const { release, program } of KNOWN_DIFFERENCES) {
    expect(releases.map(({ name }) => name)).toContain(release);
    expect(PROGRAMS).toContain(program);
  }
});
