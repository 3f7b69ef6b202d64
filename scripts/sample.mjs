import { ensureBuilt } from './build.mjs';
import { ensureInstalled } from './ensure-installed.mjs';
import { node } from './run.mjs';

/** Installs the dependencies, builds the demo and runs one of its entry points. Returns the exit code. */
export async function runSample(program, args = []) {
  // The ZooKeeper driver takes minutes to compile, so it is installed only with the test dependencies.
  const isZooKeeper = [process.env.LOCK_BACKEND, ...args].some((text) => /^(--backend=)?zookeeper$/.test(text));
  const isInstalled = await ensureInstalled(isZooKeeper ? 'tests' : 'app');
  const isReady = isInstalled && (await ensureBuilt('sample'));
  return isReady ? node(`dist-sample/demo/${program}`, ...args) : 1;
}
