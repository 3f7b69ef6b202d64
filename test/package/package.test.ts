import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import ts from 'typescript';
import manifest from '../../package.json';
import { allPages } from '../docs/pages';
import { freePort, HOST } from '../support/servers/ports';
import { compiled } from './compiled';
import { describeDrivers, DRIVERS } from './drivers';
import { describeEachEntry, describeEntries, describeTypes, entries } from './entries';
import { NODES } from './node-versions';
import { npm } from './npm';
import { describeHandlers } from './handler-cases';
import { pack } from './pack';
import { makeProject, run, type Project } from './project';
import { describeShop, shop } from './shop-cases';
import * as users from './consumer-sources';

let project: Project;

beforeAll(async () => {
  project = await makeProject({
    nest: '12',
    packages: ['@nestjs/platform-express', '@nestjs/platform-fastify', 'tsx'],
    byNpm: true,
  });
});

afterAll(() => project?.remove());

/** cross-spawn and its dependencies. The CLI needs it to start commands on Windows. */
const CLI_DEPENDENCIES = ['cross-spawn', 'path-key', 'shebang-command', 'shebang-regex'];

describe('the packed package', () => {
  it('contains nothing but what users need', async () => {
    const folder = join(project.dir, 'node_modules/nestlock');
    const files = (await readdir(folder, { recursive: true, withFileTypes: true }))
      .filter((file) => file.isFile())
      .map((file) =>
        join(file.parentPath, file.name)
          .slice(folder.length + 1)
          .replaceAll('\\', '/'),
      );
    const allowed =
      /^(package\.json|LICENSE|[A-Z]+\.md|(docs|bench)\/.+\.(md|svg|png)|sample-app\/(custom-backend|dispatcher|payments|snippets)\/.+\.ts|dist\/.+\.(js|mjs|d\.ts|d\.mts))$/;
    expect(files.filter((file) => !allowed.test(file))).toEqual([]);
    expect(files).toContain('LICENSE');
  });

  it('contains every file that the README, the changelog and the manual link to', () => {
    const folder = join(project.dir, 'node_modules/nestlock');
    const targets = allPages().flatMap(({ path, links }) =>
      links
        .filter(({ target }) => !/^(https?:|#)/.test(target))
        .map(({ target }) => posix.join(posix.dirname(path), target.split('#')[0]!)),
    );
    expect(targets).toContain('docs/pictures/live-page.png');
    expect(targets.filter((target) => !existsSync(join(folder, target)))).toEqual([]);
  });

  it('depends on js-tokens, ms and, for the command, cross-spawn, and installs no driver', async () => {
    const installed = JSON.parse(
      await readFile(join(project.dir, 'node_modules/nestlock/package.json'), 'utf8'),
    ) as typeof manifest;
    expect(Object.keys(installed.dependencies)).toEqual(['cross-spawn', 'js-tokens', 'ms']);
    const packages = await readdir(join(project.dir, 'node_modules'));
    expect(packages.filter((name) => name in DRIVERS)).toEqual([]);
  });

  it('brings only those with it, without Nest and RxJS, since some users only need nestlock/core', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'nestlock-alone-'));
    try {
      await writeFile(join(folder, 'package.json'), '{ "private": true }');
      await npm(['install', '--engine-strict', await pack()], folder);
      const packages = await readdir(join(folder, 'node_modules'));
      expect(packages.filter((name) => !name.startsWith('.')).sort()).toEqual(
        ['js-tokens', 'ms', 'nestlock', ...CLI_DEPENDENCIES].sort(),
      );
      const command = (...args: string[]) => spawnSync(join(folder, 'node_modules/.bin/nestlock'), args);
      expect(command('--version').stdout.toString()).toBe(`${manifest.version}\n`);
      const address = `${HOST}:${await freePort()}`;
      for (const [scheme, driver] of Object.entries({ redis: 'ioredis', mongodb: 'mongodb' })) {
        const { status, stderr } = command('list', '--url', `${scheme}://me:s3cret@${address}`);
        expect([status, stderr.toString()]).toEqual([2, expect.stringContaining(`npm install ${driver}`)]);
        expect(stderr.toString()).not.toContain('s3cret');
      }
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });

  it('has types for every entry under the old module resolution', () => {
    const old: Record<string, string[]> = { nestlock: [manifest.types] };
    for (const [name, paths] of Object.entries(manifest.typesVersions['*'])) old[`nestlock/${name}`] = paths;
    const current = Object.entries(manifest.exports).flatMap(([path, target]) =>
      typeof target === 'object' ? [[path.replace(/^\./, 'nestlock'), [target.require.types]] as const] : [],
    );
    expect(old).toEqual(Object.fromEntries(current));
  });

  describe('has declarations', () => {
    let texts: Record<string, string>;
    beforeAll(async () => {
      const dist = join(project.dir, 'node_modules/nestlock/dist');
      const files = (await readdir(dist, { recursive: true })).filter((name) => /\.d\.m?ts$/.test(name));
      const read = files.map(async (file) => [file, await readFile(join(dist, file), 'utf8')] as const);
      texts = Object.fromEntries(await Promise.all(read));
      expect(Object.keys(texts)).toEqual(
        expect.arrayContaining(['index.d.ts', 'index.d.mts', 'backends/redis/index.d.ts']),
      );
    });
    const filesMatching = (say: RegExp) => Object.keys(texts).filter((file) => say.test(texts[file]!));

    it('that name no types of the drivers', () => {
      const names = [...Object.keys(DRIVERS), 'typeorm', 'mongoose', 'bson'].join('|');
      expect(filesMatching(new RegExp(`(from |import\\(|require\\(|types=)['"](${names})['"/]`))).toEqual([]);
    });
  });
});

describe('on Nest 12', () => {
  describeTypes(() => project, { shop, zookeeper: users.zookeeper, sql: users.sql, mongodb: users.mongodb }, [
    'node10',
    'nodenext',
    'bundler',
  ]);
  describeHandlers(() => project);

  describe.each(NODES)('on %s', (_, node) => {
    describeShop(() => project, node);
    describeEntries(() => project, node);
  });
  describeEachEntry(() => project);

  it('runs without Nest by nestlock/core, with each store', async () => {
    const stores = entries.filter((entry) => !/^nestlock(\/testing)?$/.test(entry));
    const script = `
      for (const entry of ${JSON.stringify(stores)}) require(entry);
      const { LockService, memoryBackend } = require('nestlock/core');
      const locks = new LockService({ backend: memoryBackend() });
      const loaded = Object.keys(require.cache).flatMap((path) => /node_modules.(?!nestlock)([^/\\\\]+)/.exec(path)?.[1] ?? []);
      locks.run('order:7', (lock) => console.log(lock.key, String(new Set(loaded).size), ...new Set(loaded)));`;
    expect(stores).toContain('nestlock/core');
    expect(await project.run('without-nest.cjs', script)).toBe('order:7 1 ms\n');
  });

  it('boots with tsx, which gives import and require a copy of Nest each', async () => {
    await writeFile(join(project.dir, 'tsx.mjs'), compiled(shop, ts.ModuleKind.ESNext));
    const found = JSON.parse(await run(['--import', 'tsx', 'tsx.mjs'], project.dir)) as object;
    expect(found).toMatchObject({ most: 1, migrated: 'locked', notFound: 404, busy: [423, '1', expect.anything()] });
  });
});

describe('without drivers', () => describeDrivers(() => project, []));
