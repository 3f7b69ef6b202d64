// Makes the packages of test/node_modules available to the whole repository, so that all code loads the same copy of
// each. The root's node_modules becomes a symbolic link to a folder with one link per package.
//
// Both levels of links protect the packages from npm. `npm install` replaces a node_modules that is a link, but deletes
// through the links inside a real folder. `npm ci` first empties node_modules, even if it is a link.
import { existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { generated, root } from './run.mjs';

const MODULES = join(root, 'node_modules');
const TEST_PACKAGES = join(root, 'test/node_modules');
const LINKS = join(generated, 'links/node_modules');

/** The packages that npm had installed in the root before the link replaced them. */
const ROOT_PACKAGES = join(generated, 'root/node_modules');

/** Checks whether the root's node_modules is the link to the tests' packages. */
export function isLinked() {
  return targetOf(MODULES) === LINKS && existsSync(join(MODULES, 'typescript'));
}

/** Checks whether the tests' packages include Jest. The demo's subset does not. */
export function hasTestRunner() {
  return existsSync(join(TEST_PACKAGES, 'jest'));
}

/** Restores the link after `npm install` or `npm ci` has replaced it. Otherwise lib/ and test/ would load two Nests. */
export function restoreLink() {
  if (isInstallation(MODULES) && isInstallation(TEST_PACKAGES)) linkPackages();
}

/** Creates or updates the links. Does not touch a correct link, because other processes may be using it. */
export function linkPackages() {
  if (isInstallation(MODULES)) {
    remove(ROOT_PACKAGES);
    mkdirSync(dirname(ROOT_PACKAGES), { recursive: true });
    renameSync(MODULES, ROOT_PACKAGES);
  }

  const targets = chooseTargets();
  for (const name of packagesIn(LINKS)) {
    if (!targets.has(name)) remove(join(LINKS, name));
  }
  for (const [name, target] of targets) link(join(LINKS, name), target);
  link(MODULES, LINKS);
}

/** Returns the folder to link to, by package name. */
function chooseTargets() {
  const targets = new Map();
  for (const name of packagesIn(TEST_PACKAGES)) targets.set(name, join(TEST_PACKAGES, name));

  // Add the root's packages to the demo's subset, so that the demo does not take Jest and its types from a developer.
  if (!hasTestRunner()) {
    for (const name of packagesIn(ROOT_PACKAGES)) {
      if (name === '.bin' || !targets.has(name)) targets.set(name, join(ROOT_PACKAGES, name));
    }
  }
  return targets;
}

/** Lists `.bin` and the packages in a node_modules folder, without caches and other hidden files. */
function packagesIn(folder) {
  if (!existsSync(folder)) return [];
  return readdirSync(folder)
    .filter((name) => name === '.bin' || !name.startsWith('.'))
    .flatMap((name) => (name.startsWith('@') ? packagesInScope(folder, name) : name));
}

function packagesInScope(folder, scope) {
  return readdirSync(join(folder, scope)).map((name) => `${scope}/${name}`);
}

/** Checks whether the path is a real folder into which npm has installed packages. */
function isInstallation(folder) {
  return existsSync(join(folder, '.package-lock.json')) && lstatSync(folder).isDirectory();
}

function link(path, target) {
  if (targetOf(path) === target) return;
  remove(path);
  mkdirSync(dirname(path), { recursive: true });
  symlinkSync(relative(dirname(path), target), path, 'junction');
}

/** Returns the absolute target of a symbolic link, or `undefined` if the path is not a link. */
function targetOf(path) {
  const isLink = lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink();
  return isLink ? resolve(dirname(path), readlinkSync(path)) : undefined;
}

function remove(path) {
  rmSync(path, { recursive: true, force: true });
}
