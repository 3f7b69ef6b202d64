import { readFileSync } from 'node:fs';
import { cp, mkdtemp, realpath, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import ts from 'typescript';
import { startMariaDb } from '../support/servers/mariadb';
import { startMongo } from '../support/servers/mongodb';
import { HAS_MONGO } from '../support/servers/mongodb-program';
import { startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import { compiled, fixture } from './compiled';
import { describeDrivers } from './drivers';
import { describeTypes } from './entries';
import { bun, thisNode } from './node-versions';
import { root } from './npm';
import { makeProject, run, type Project } from './project';
import { describeRunner, RUNNERS } from './runners';
import * as users from './consumer-sources';

const REDIS = ['ioredis', 'ioredis5', 'iovalkey', 'redis', 'redis5'];
const PACKAGES = [...REDIS, 'pg', '@types/pg', 'mysql2', 'mongodb', 'mongoose', '@types/node'];
const TOOLS = ['@nestjs/platform-express', 'esbuild', 'webpack', ...RUNNERS.vitest];

/** Optional packages that Nest loads only if they are installed. They are not installed here. */
const ABSENT = ['@nestjs/microservices', '@nestjs/websockets', 'class-validator', 'class-transformer'];

let project: Project;
let servers: readonly { readonly url: string; stop(): Promise<void> }[] = [];

beforeAll(async () => {
  const making = makeProject({ nest: '12', packages: [...PACKAGES, ...TOOLS] });
  servers = await Promise.all([startRedis(), startPostgres(), startMariaDb(), ...(HAS_MONGO ? [startMongo()] : [])]);
  process.env['STORES'] = servers.map(({ url }) => url).join();
  project = await making;
  await writeFile(join(project.dir, 'stores.mjs'), compiled(fixture('stores'), ts.ModuleKind.ESNext));
});

afterAll(async () => {
  await Promise.all(servers.map((server) => server.stop()));
  await project?.remove();
});

describeTypes(
  () => project,
  { ioredis: users.ioredis, redis: users.redis, pg: users.pg, mysql2: users.mysql2, mongoose: users.mongoose },
  ['nodenext'],
);
describeDrivers(() => project, ['ioredis', 'pg', 'mysql2', 'mongodb']);

const EXPECTED_OUTPUT = {
  keys: ['customer:7'],
  redis: 'LockTimeoutError',
  clients: ['LockTimeoutError', 'LockTimeoutError'],
  postgres: 'LockTimeoutError',
  mysql: 'LockTimeoutError',
  mongodb: HAS_MONGO ? ['LockTimeoutError', 'LockTimeoutError'] : [],
  transactions: [[{ one: 1 }], [{ one: 1 }]],
  left: ['ready', 'ready'],
};

it.each([
  ['for import', 'stores.mjs', ts.ModuleKind.ESNext, thisNode],
  ['for require', 'stores.cjs', ts.ModuleKind.CommonJS, thisNode],
  ['on Bun', 'stores.mjs', ts.ModuleKind.ESNext, bun],
])('locks in each store, and lets the process end: %s', async (_, file, module, node) => {
  expect(JSON.parse(await project.run(file, compiled(fixture('stores'), module), await node()))).toEqual(
    EXPECTED_OUTPUT,
  );
});

/** Returns a build script that writes the bundle to `out` and prints the bundler's warnings. */
const esbuild = (options: object) => (out: string) => `
  const external = ${JSON.stringify(ABSENT.flatMap((name) => [name, `${name}/*`]))};
  const options = { entryPoints: ['stores.mjs'], bundle: true, platform: 'node', external, outfile: '${out}', logLevel: 'silent' };
  require('esbuild').build({ ...options, ...${JSON.stringify(options)} }).then(({ warnings }) => console.log(JSON.stringify(warnings)));`;
const webpack = (out: string) => `
  const output = { path: ${JSON.stringify(dirname(out))}, filename: 'bundle.cjs' };
  const { IgnorePlugin } = require('webpack');
  const plugins = [new IgnorePlugin({ resourceRegExp: new RegExp('^(${ABSENT.join('|')})') })];
  require('webpack')({ entry: './stores.mjs', target: 'node', mode: 'none', externals: /^zookeeper/, externalsType: 'commonjs', output, plugins }, (error, stats) => {
    const { errors, warnings } = stats.toJson({ all: false, errors: true, warnings: true });
    console.log(JSON.stringify([...errors, ...warnings.filter(({ moduleName }) => /nestlock/.test(moduleName))]));
  });`;
/** The banner that the documentation tells esbuild users to add. */
const banner = {
  js: /const banner = \{ js: "(.+)" \}/.exec(readFileSync(join(root, 'docs/guide/set-up.md'), 'utf8'))?.[1],
};

it.each([
  ['esbuild, minified', 'bundle.cjs', esbuild({ minify: true })],
  ['esbuild, an ES module', 'bundle.mjs', esbuild({ format: 'esm', banner })],
  ['webpack', 'bundle.cjs', webpack],
])('is part of a single file that runs by itself: %s', async (_, file, script) => {
  const folder = await mkdtemp(join(tmpdir(), 'nestlock-bundle-'));
  try {
    expect(await project.run('build.cjs', script(join(folder, file)))).toBe('[]\n');
    expect(JSON.parse(await run([file], folder))).toEqual(EXPECTED_OUTPUT);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});

it('two copies of it in a process understand each other', async () => {
  const original = await realpath(join(project.dir, 'node_modules/nestlock'));
  const copy = join(project.dir, 'node_modules/.store/copy');
  await cp(join(original, '../..'), copy, { recursive: true, verbatimSymlinks: true });
  process.env['COPY'] = join(copy, 'node_modules/nestlock');
  expect(JSON.parse(await project.run('copies.cjs', compiled(fixture('copies'), ts.ModuleKind.CommonJS)))).toEqual({
    isCopy: true,
    ...{ second: null, closedEarly: 0, closed: 1 },
    ...{ rows: [{ one: 1 }], runs: 2 },
    cart: 'cart:7',
    provided: 'ran',
    busy: ['is busy', 423],
    twice: expect.stringContaining('LockModule.forRoot() was imported twice') as string,
    attached: 'ran',
  });
});

describeRunner(() => project, 'vitest');
