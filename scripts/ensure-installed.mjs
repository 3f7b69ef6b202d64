// Installs missing npm packages. The root's package.json has the packages for the build and the unit tests.
// `test/package.json` has all development packages, of which each command installs only the subset that it needs.
// As a command, takes the purpose as its argument: `node scripts/ensure-installed.mjs tools`.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withCheckoutLock } from './checkout-lock.mjs';
import { hasTestRunner, isLinked, linkPackages, restoreLink } from './package-links.mjs';
import { npm, root, tool } from './run.mjs';
import { ensureZooKeeperDriver } from './zookeeper-driver.mjs';

/**
 * The subset of packages to install for each purpose. With `workspace` (a path relative to `folder`), only the
 * dependencies in that workspace's package.json are installed. `withZooKeeper` also compiles that driver.
 */
const PURPOSES = {
  build: { name: 'the build', folder: '.' },
  unit: { name: 'the unit tests', folder: '.' },
  app: { name: 'the demo', folder: 'test', omitDev: true },
  main: { name: 'the main tests', folder: 'test', workspace: 'support/packages/main' },
  tools: { name: 'development', folder: 'test' },
  tests: { name: 'all tests', folder: 'test', withZooKeeper: true },
};

/** Overrides the options that a parent npm passes to its children, as in `npm pack --dry-run` and `npm install --global`. */
const NPM_OPTIONS = ['--no-dry-run', '--no-global', '--no-audit', '--no-fund', '--loglevel=error'];

/** Installs the packages for this purpose. If that fails, prints advice and returns false. */
export async function ensureInstalled(purpose = 'tests') {
  if (parseInt(process.versions.node) < 26) {
    console.error(`nestlock needs Node.js 26 or later, found ${process.version}.`);
    return false;
  }
  if (purpose === 'build' && isLinked()) return true;
  if (purpose === 'unit' && hasTestRunner()) return ensureInstalled('main');
  if (purpose === 'unit' && isLinked() && existsSync(tool('jest'))) return true; // linked beside the demo's packages
  return withCheckoutLock(() => provide(PURPOSES[purpose]));
}

async function provide(purpose) {
  const { folder, withZooKeeper } = purpose;
  if (!(await install(purpose))) return false;
  const isReady = !withZooKeeper || (await ensureZooKeeperDriver());
  if (folder === 'test') linkPackages();
  else restoreLink();
  return isReady;
}

async function install(purpose) {
  const { name, folder, omitDev, workspace } = purpose;
  const missing = countMissing(purpose);
  if (missing === 0) return true;

  console.error(`Installing ${missing} packages for ${name} …`);
  // Use `npm install` if some packages are already installed, because `npm ci` would delete them first.
  const command = Object.keys(installedIn(folder)).length > 0 ? ['install', '--no-save'] : ['ci'];
  // Run no install scripts: the root's would start a build, and ZooKeeper's needs a compiler.
  const options = ['--prefix', folder, '--ignore-scripts', omitDev ? '--omit=dev' : '--include=dev', ...NPM_OPTIONS];
  if (workspace) options.push('--workspace', join(root, folder, workspace));
  const exitCode = await npm(...command, ...options);

  const isSignal = exitCode >= 128;
  if (exitCode !== 0 && !isSignal) {
    console.error('The packages could not be installed. Check the network and the npm registry.');
  }
  return exitCode === 0;
}

/**
 * Counts the required packages that are missing or have the wrong version, by comparing package-lock.json with npm's list of installed
 * packages. File modification times cannot show this, because a Git checkout changes them.
 */
function countMissing({ folder, omitDev, workspace }) {
  const locked = packagesOf(join(folder, 'package-lock.json'));
  const wanted = workspace ? [...dependencyTree(workspace, locked)] : Object.keys(locked);
  const installed = installedIn(folder);
  return wanted.filter((path) => {
    const { version, link, dev, optional, devOptional } = locked[path];
    if (!path.startsWith('node_modules/') || link || (dev && omitDev)) return false;
    return installed[path] ? installed[path].version !== version : !optional && !devOptional;
  }).length;
}

/** Returns the paths of a package and of its direct and indirect dependencies in the lock file. */
function dependencyTree(path, locked, found = new Set()) {
  if (path === undefined || found.has(path)) return found;
  found.add(path);
  const { dependencies, devDependencies, optionalDependencies, link, resolved } = locked[path];
  if (link) return dependencyTree(resolved, locked, found);
  const parents = path
    .split('/node_modules/')
    .map((_, i, parts) => parts.slice(0, parts.length - i).join('/node_modules/'));
  for (const name of Object.keys({ ...dependencies, ...devDependencies, ...optionalDependencies })) {
    const candidates = [...parents.map((parent) => `${parent}/node_modules/${name}`), `node_modules/${name}`];
    const nearest = candidates.find((each) => each in locked);
    dependencyTree(nearest, locked, found);
  }
  return found;
}

/** Returns npm's list of installed packages, or an empty list if a listed package has been deleted. */
function installedIn(folder) {
  try {
    const packages = packagesOf(join(folder, 'node_modules/.package-lock.json'));
    return Object.keys(packages).every((path) => existsSync(join(root, folder, path))) ? packages : {};
  } catch {
    return {};
  }
}

const packagesOf = (path) => JSON.parse(readFileSync(join(root, path), 'utf8')).packages;

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  process.exitCode = (await ensureInstalled(process.argv[2])) ? 0 : 1;
}
