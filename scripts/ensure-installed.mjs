// Installs missing npm packages. The root's package.json has only the packages for the build. `test/package.json` has all development
// packages, of which each command installs only the subset that it needs. The root's node_modules then links to these packages, so
// that all code loads the same copy of each.
import { existsSync, mkdirSync, readFileSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withCheckoutLock } from './checkout-lock.mjs';
import { npm, root } from './run.mjs';

const modules = join(root, 'node_modules');
const all = join(root, 'test/node_modules');

/**
 * The subset of packages to install for each purpose. With `workspace` (a path relative to `folder`), only the dependencies in that
 * workspace's package.json are installed.
 */
const PURPOSES = {
  build: { name: 'the build', folder: '.', ignoreScripts: true }, // the script "prepare" would start a build
  app: { name: 'the demo', folder: 'test', omitDev: true },
  unit: { name: 'the unit tests', folder: 'test', workspace: 'support/packages/unit' },
  main: { name: 'the main tests', folder: 'test', workspace: 'support/packages/main' },
  // Without install scripts, because compiling the ZooKeeper driver needs tools that macOS and Windows lack by default.
  portable: { name: 'the main tests', folder: 'test', workspace: 'support/packages/main', ignoreScripts: true },
  tests: { name: 'all tests', folder: 'test' },
};

/** Overrides the options that a parent npm passes to its children, as in `npm pack --dry-run` and `npm install --global`. */
const NPM_OPTIONS = ['--no-dry-run', '--no-global', '--no-audit', '--no-fund', '--loglevel=error'];

/** Installs the packages for this purpose. If that fails, prints advice and returns false. */
export async function ensureInstalled(purpose = 'tests') {
  if (!isSupportedNode()) {
    console.error(`nestlock needs Node.js 20.19 or later, found ${process.version}.`);
    return false;
  }
  if (purpose === 'build' && isLinked()) return true;
  return withCheckoutLock(() => install(PURPOSES[purpose]));
}

async function install(purpose) {
  const { name, folder, omitDev, workspace, ignoreScripts } = purpose;
  const missing = countMissing(purpose);
  if (missing > 0) {
    console.error(`Installing ${missing} packages for ${name} …`);
    // Use `npm install` if some packages are already installed, because `npm ci` would delete them first.
    const command = Object.keys(installedIn(folder)).length > 0 ? ['install', '--no-save'] : ['ci'];
    const options = ['--prefix', folder, omitDev ? '--omit=dev' : '--include=dev', ...NPM_OPTIONS];
    if (workspace) options.push('--workspace', join(root, folder, workspace));
    if (ignoreScripts) options.push('--ignore-scripts');
    const exitCode = await npm(...command, ...options);
    const isSignal = exitCode >= 128;
    if (exitCode !== 0 && !isSignal)
      console.error('The packages could not be installed. Check the network and the npm registry.');
    if (exitCode !== 0) return false;
  }
  if (folder === 'test' && (missing > 0 || !isLinked())) link();
  return true;
}

function isSupportedNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  return major > 20 || (major === 20 && minor >= 19);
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

/** Lists the packages in a node_modules folder, without caches and other hidden files. */
const packagesIn = (folder) => readdirSync(folder).filter((name) => name === '.bin' || !name.startsWith('.'));

function isLinked() {
  try {
    return packagesIn(all).every((name) => readlinkSync(join(modules, name)).includes('test'));
  } catch {
    return false;
  }
}

function link() {
  mkdirSync(modules, { recursive: true });
  for (const name of [...packagesIn(modules), '.package-lock.json']) {
    rmSync(join(modules, name), { recursive: true, force: true });
  }
  const linkTo = (target, name) => symlinkSync(join('../test/node_modules', target), join(modules, name), 'junction');
  for (const name of packagesIn(all)) linkTo(name, name);
  // If better-sqlite3 is not installed, link the compatible libsql under its name. The demo and `npm test` need an SQLite driver on Node.js
  // 20, which has none built in, and better-sqlite3 may take minutes to compile.
  if (!existsSync(join(all, 'better-sqlite3')) && existsSync(join(all, 'libsql'))) linkTo('libsql', 'better-sqlite3');
}

if (process.argv[1] === fileURLToPath(import.meta.url)) process.exitCode = (await ensureInstalled()) ? 0 : 1;
