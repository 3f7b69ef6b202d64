import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { mkdir, readFile, realpath, symlink, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { promisify } from 'node:util';
import packageJson from '../../package.json';
import { cachedFolder } from '../package/cached-folder';
import { root } from '../package/npm';
import { IS_CI_RUN } from '../support/tier';

/** A version of nestlock: a release, or the present sources. */
export interface Version {
  readonly name: string;
  /**
   * Returns the path of a project in which this version is installed. The project's `compat/` is a symlink to test/compat, so files that
   * are loaded through the symlink import this version.
   */
  project(): Promise<string>;
}

const RELEASES = join(__dirname, 'releases');
const inOrder = new Intl.Collator('en', { numeric: true });

/** The releases in releases/, oldest first. */
export const releases: readonly Version[] = readdirSync(RELEASES)
  .sort(inOrder.compare)
  .map((file) => {
    const name = file.replace(/^nestlock-|\.tgz$/g, '');
    return { name, project: () => makeProject(name, (folder) => unpack(join(RELEASES, file), folder, name)) };
  });

/** Returns the release with this version number. @throws Error if releases/ does not have it */
export function releaseNamed(name: string): Version {
  const release = releases.find((each) => each.name === name);
  if (!release) throw new Error(`Expected a release in test/compat/releases, got "${name}".`);
  return release;
}

/** Returns the items to test, given one item per release. `npm run test:ci` tests only the last release. */
export const testedOf = <T>(items: readonly T[]): readonly T[] => (IS_CI_RUN ? items.slice(-1) : items);

/** The working tree's sources, used without a build. */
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
  // Gives each unpacked release its own version number, because TypeScript treats packages with the same name and version as one.
  await writeFile(path, JSON.stringify({ ...manifest, version }));
}

/** Maps each entry point of the version (`nestlock`, `nestlock/redis` …) to its file. */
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

/** Creates a relative symlink, which still works after the repository is moved. On Windows, only a junction needs no privileges. */
async function linkTo(target: string, path: string): Promise<void> {
  const folder = await realpath(dirname(path)); // the root's node_modules is a symlink itself
  // The mutants' temporary copies share the packages and the cache of a checkout. Link into that checkout, which outlives them.
  const checkout = join(await realpath(join(root, 'test/node_modules')), '../..');
  await symlink(relative(folder, join(checkout, target)), path, 'junction');
}
