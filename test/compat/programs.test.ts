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
import type { Answer, Answers } from './answers.fixture';
import { expectCompatible } from './expect-compatible';
import { spawnIn } from './spawn';
import { present, releases, type Version } from './versions';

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
  const versions = [...releases, present];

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

describe.each(readdirSync(join(__dirname, 'programs')))('%s', (program) => {
  const given = (version: Version): Readonly<Record<string, Answer>> => answers.get(version)![program]!.given;
  /** Returns the result of the check named `question` with this version, or `undefined` if the check threw an error. */
  const promise = (version: Version, question: string): string | undefined => {
    const answer = given(version)[question];
    return answer && 'value' in answer ? answer.value : undefined;
  };
  const meant = (): string[] => Object.keys(answers.get(present)![program]!.meant);

  it.each(releases)('works as with $name', (release) => {
    const earlier = releases.slice(0, releases.indexOf(release));
    const isKept = (question: string): boolean => {
      const [was, is] = [promise(release, question), promise(present, question)];
      // Also accepts a result that matches an earlier release, because `release` may itself have broken compatibility.
      return (
        was === undefined || was === is || (is !== undefined && earlier.some((one) => promise(one, question) === is))
      );
    };
    const lost = Object.keys(given(release)).filter((question) => !isKept(question) && !meant().includes(question));
    if (lost.length > 0) console.error(`${release.name}:\n${logs.get(release)}\npresent:\n${logs.get(present)}`);
    expectCompatible(
      lost.map((question) => {
        const is = Object.values(given(present)[question] ?? { error: 'missing' }).join();
        return `${question}: was ${promise(release, question)}, is ${is}`;
      }),
      `"meant" in test/compat/programs/${program}`,
    );
  });

  it('asks only questions that a release answers', () => {
    const questions = releases.flatMap((release) => Object.keys(given(release)));
    expect(questions.filter((one) => releases.every((release) => promise(release, one) === undefined))).toEqual([]);
  });

  it('lists only intended differences that exist', () => {
    const isSame = (one: string): boolean =>
      releases.every((release) => promise(release, one) === promise(present, one));
    expect(meant().filter(isSame)).toEqual([]);
  });
});
