// Compiles ZooKeeper's native driver. The packages are installed without their install scripts, so that only the commands that
// load this driver need a C++ compiler.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { withCheckoutLock } from './checkout-lock.mjs';
import { npm, root } from './run.mjs';

/** The file that the driver's install script creates. */
const ADDON = join(root, 'test/node_modules/zookeeper/build/Release/zookeeper.node');

/** Compiles the driver, unless it is compiled already. If that fails, prints advice and returns false. */
export function ensureZooKeeperDriver() {
  return withCheckoutLock(async () => {
    if (existsSync(ADDON)) return true;

    console.error('Compiling zookeeper …');
    const exitCode = await npm('rebuild', '--prefix', 'test', '--loglevel=error', 'zookeeper');
    const isReady = exitCode === 0 && existsSync(ADDON);
    const isSignal = exitCode >= 128;
    if (!isReady && !isSignal) {
      console.error(`Could not compile zookeeper. Install g++, make and Python, and turn off npm's "ignore-scripts".`);
    }
    return isReady;
  });
}
