// `npm run test:node24`: runs the tests that depend on async contexts and stack traces with Node.js 24, which it installs from npm.
// Arguments replace the list of tests: `npm run test:node24 -- test/unit`.
import { spawnSync } from 'node:child_process';
import { nodeOf } from '../../package/node-versions';
import { root } from '../../package/npm';

const TESTS = [
  'test/unit/',
  'test/nest/',
  'test/backends/\\w+/unit/',
  'test/backends/sql/transactions/calls.test',
  'test/backends/sql/transactions/failures.test',
];

/** Skips the one test that loads ZooKeeper's native driver, because the driver is compiled only for the Node.js that installed it. */
const WITHOUT_NATIVE_DRIVER = '--testNamePattern=^(?!.*where the locks are kept in ZooKeeper)';

void nodeOf('24').then((node) => {
  const args = process.argv.length > 2 ? process.argv.slice(2) : TESTS;
  process.exitCode =
    spawnSync(node, ['scripts/test.mjs', WITHOUT_NATIVE_DRIVER, ...args], { cwd: root, stdio: 'inherit' }).status ?? 1;
});
