// Installs what is missing. The root has what building needs. `test/` has that and all else, in two steps: the packages of the sample
// app are its dependencies, those of the tests its devDependencies. Then the root's node_modules has links to them, so that everybody
// finds the same copy of a package.
import { existsSync, mkdirSync, readFileSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withCheckoutLock } from './checkout-lock.mjs';
import { npm, root } from './run.mjs';

const modules = join(root, 'node_modules');
const all = join(root, 'test/node_modules');

/** What the packages are for, and where they are. */
const PURPOSES = {
  build: { name: 'the build', folder: '.' },
  app: { name: 'the sample app', folder: 'test', omitDev: true },
  tests: { name: 'the tests', folder: 'test' },
};

/** Returns whether the packages for this purpose are there. If they can't be installed, prints what to do. */
export async function ensureInstalled(purpose = 'tests') {
  if (!supportedNode()) {
    console.error(`nestlock needs Node.js 20.19 or later, found ${process.version}.`);
    return false;
  }
  if (purpose === 'build' && isLinked()) return true;
  return withCheckoutLock(() => install(PURPOSES[purpose]));
}

async function install(purpose) {
  const { name, folder, omitDev } = purpose;
  const missing = missingOf(purpose);
  if (missing > 0) {
    console.error(`Installing ${missing} packages for ${name} …`);
    // `npm ci` begins anew, `npm install` keeps what is there already.
    const command = Object.keys(installedIn(folder)).length > 0 ? ['install', '--no-save'] : ['ci'];
    const options = ['--prefix', folder, omitDev ? '--omit=dev' : '--include=dev', ...ALWAYS];
    if (folder === '.') options.push('--ignore-scripts'); // ours would build
    const exitCode = await npm(...command, ...options);
    const isSignal = exitCode >= 128;
    if (exitCode !== 0 && !isSignal)
      console.error('The packages could not be installed. Check the network and the npm registry.');
    if (exitCode !== 0) return false;
  }
  if (folder === 'test' && !isLinked()) link();
  return true;
}

/** Also if npm itself runs us, as for `npm pack --dry-run` and `npm install --global`, whose options all its children get. */
const ALWAYS = ['--no-dry-run', '--no-global', '--no-audit', '--no-fund', '--loglevel=error'];

function supportedNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  return major > 20 || (major === 20 && minor >= 19);
}

/** Compares with npm's list of installed packages, since file times mean nothing after a checkout. */
function missingOf({ folder, omitDev }) {
  const wanted = Object.entries(packagesOf(join(folder, 'package-lock.json')));
  const installed = installedIn(folder);
  return wanted.filter(([path, { version, dev, optional, devOptional }]) => {
    if (path === '' || (dev && omitDev)) return false;
    return installed[path] ? installed[path].version !== version : !optional && !devOptional;
  }).length;
}

/** None if one of them is gone: then npm's list is wrong. */
function installedIn(folder) {
  try {
    const packages = packagesOf(join(folder, 'node_modules/.package-lock.json'));
    return Object.keys(packages).every((path) => existsSync(join(root, folder, path))) ? packages : {};
  } catch {
    return {};
  }
}

const packagesOf = (path) => JSON.parse(readFileSync(join(root, path), 'utf8')).packages;

/** What npm and others keep beside the packages is not shared. */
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
  // Node.js 20 has no SQLite, and better-sqlite3 may take minutes to compile. For the sample app, this one will do.
  if (!existsSync(join(all, 'better-sqlite3'))) linkTo('libsql', 'better-sqlite3');
}

if (process.argv[1] === fileURLToPath(import.meta.url)) process.exitCode = (await ensureInstalled()) ? 0 : 1;
