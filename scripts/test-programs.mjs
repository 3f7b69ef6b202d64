// Installs the servers and other programs before Jest starts, and reports those that are missing.
import { createRequire } from 'node:module';
import { ensureZooKeeperDriver } from './zookeeper-driver.mjs';

const require = createRequire(import.meta.url);

const MISSING_ZOOKEEPER_DRIVER = {
  name: 'ZooKeeper',
  reason: 'its driver could not be compiled',
  remedy: { packages: ['build-essential', 'python3'] },
};

/** Loads the installers on demand, because they import packages that the unit tests do not install. */
function loadInstallers() {
  require('./typescript.cjs');
  return require('../test/support/servers/missing-programs.ts');
}

/** Installs the programs of `npm run test:all`. Returns those that are still missing. */
export function installAllPrograms() {
  return loadInstallers().installPrograms();
}

/** Installs the programs with these names, and compiles ZooKeeper's driver. Returns the programs that are still missing. */
export async function installPrograms(names) {
  if (names.length === 0) return [];
  const missing = await loadInstallers().installPrograms(names);
  const hasZooKeeper = names.includes('ZooKeeper') && !missing.some(({ name }) => name === 'ZooKeeper');
  if (hasZooKeeper && !(await ensureZooKeeperDriver())) missing.push(MISSING_ZOOKEEPER_DRIVER);
  return missing;
}

/** Prints the heading, the missing programs and the command that installs them. Prints nothing if none is missing. */
export function listMissingPrograms(heading, missing) {
  if (missing.length > 0) console.log(`${heading}\n${loadInstallers().describeMissing(missing)}\n`);
}
