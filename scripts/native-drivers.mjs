// Compiles the native drivers. The packages are installed without their install scripts, so that only the commands that
// load one of these drivers need a C++ compiler.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { withCheckoutLock } from './checkout-lock.mjs';
import { npm, root } from './run.mjs';

/** The file that each driver's install script creates. */
const ADDONS = {
  'better-sqlite3': 'build/Release/better_sqlite3.node',
  zookeeper: 'build/Release/zookeeper.node',
};

export const NATIVE_DRIVERS = Object.keys(ADDONS);

export function isCompiled(driver) {
  return existsSync(join(root, 'test/node_modules', driver, ADDONS[driver]));
}

/** Compiles the drivers that are not compiled yet. If that fails, prints advice and returns false. */
export function ensureCompiled(drivers) {
  return withCheckoutLock(async () => {
    const missing = drivers.filter((driver) => !isCompiled(driver));
    if (missing.length === 0) return true;

    const names = missing.join(' and ');
    console.error(`Compiling ${names} …`);
    const exitCode = await npm('rebuild', '--prefix', 'test', '--loglevel=error', ...missing);
    // On macOS and Windows, the ZooKeeper driver can use a prebuilt addon in another folder.
    const isReady = exitCode === 0 && (process.platform !== 'linux' || missing.every(isCompiled));
    const isSignal = exitCode >= 128;
    if (!isReady && !isSignal) {
      console.error(`Could not compile ${names}. Install g++, make and Python, and turn off npm's "ignore-scripts".`);
    }
    return isReady;
  });
}
