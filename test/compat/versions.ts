import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import packageJson from '../../package.json';
import { cachedFolder } from '../package/cached-folder';
import { root } from '../package/npm';

/** A nestlock that programs can use. */
export interface Version {
  readonly name: string;
  /** A project that has it installed. This folder is there as `compat/`: what it imports from `nestlock` comes from there. */
  project(): Promise<string>;
}

const RELEASES = join(__dirname, 'releases');
const inOrder = new Intl.Collator('en', { numeric: true });

/** The oldest first. */
export const releases: readonly Version[] = readdirSync(RELEASES)
  .sort(inOrder.compare)
  .map((file) => {
    const name = file.replace(/^nestlock-|\.tgz$/g, '');
    return { name, project: () => makeProject(name, (folder) => unpack(join(RELEASES, file), folder, name)) };
  });

/** The sources as they are: no build is needed. */
export const present: Version = {
  name: 'present',
  project() {
    const entries = Object.entries(packageJson.exports).flatMap(([entry, target]) =>
      typeof target === 'object'
        ? [[entry, target.require.default.replace('/dist/', '/lib/').replace(/js$/, 'ts')]]
        : [],
    );
    const manifest = JSON.stringify({
      name: 'nestlock',
      exports: { ...Object.fromEntries(entries), './package.json': './package.json' },
    });
    const digest = createHash('sha256').update(manifest).digest('hex').slice(0, 8);
    return makeProject(`present-${digest}`, async (folder) => {
      await writeFile(join(folder, 'package.json'), manifest);
      await linkTo('lib', join(folder, 'lib'));
    });
  },
};

async function unpack(file: string, folder: string, version: string): Promise<void> {
  await promisify(execFile)('tar', ['-xzf', file, '-C', folder, '--strip-components=1']);
  const path = join(folder, 'package.json');
  const manifest = JSON.parse(await readFile(path, 'utf8')) as object;
  // The compiler reads only one of two packages that have the same name and version.
  await writeFile(path, JSON.stringify({ ...manifest, version }));
}

/** The files of the entry points that a project can import: of `nestlock`, `nestlock/redis` … */
export async function entriesOf(version: Version, kind: 'default' | 'types'): Promise<ReadonlyMap<string, string>> {
  const folder = join(await version.project(), 'node_modules/nestlock');
  const { exports: targets } = JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { require: { default: string; types: string } }>;
  };
  const files = Object.entries(targets).map(([entry, target]): [string, string] => [
    entry.replace('.', 'nestlock'),
    join(folder, typeof target === 'string' ? target : target.require[kind]),
  ]);
  return new Map(files.filter(([, file]) => !file.endsWith('.json')));
}

function makeProject(name: string, install: (folder: string) => Promise<unknown>): Promise<string> {
  return cachedFolder(`with-${name}`, async (project) => {
    const folder = join(project, 'node_modules/nestlock');
    await mkdir(folder, { recursive: true });
    await install(folder);
    await writeFile(join(project, 'package.json'), JSON.stringify({ name: 'app', private: true }));
    await linkTo('test/compat', join(project, 'compat'));
  });
}

/** Relative, so that it survives a move of the repository. */
const linkTo = (target: string, path: string): Promise<void> =>
  symlink(relative(join(path, '..'), join(root, target)), path);
