// Defines which test files each command runs. test/tools/test-selection.test.ts checks these lists.
// The patterns avoid `\w`, because Jest on Windows would read its backslash as a path separator.

/** Matches the tests that `npm test` runs. They need no build, and only the packages of `test/support/packages/main`. */
const MAIN_TESTS = [
  'test/(unit(?!/memory-leaks)|nest(?!/rabbitmq|/types\\.test)|backends/[a-z]+/unit)(/|$)',
  'test/backends/.*/(conformance|faults)(-lease)?\\.test',
  'test/backends/all/coverage\\.test',
  'test/simulation/simulation\\.test',
  'test/tools/(test-selection|mutants/mutants)\\.test',
];

/** Matches the main tests that start a server or pause a process. The helpers in `test/support/` can do that only on Linux. */
const LINUX_TESTS = [
  'test/nest/(bullmq|log)\\.test',
  'test/backends/(?!memory/|sqlite/).*/conformance(-lease)?\\.test',
  'test/backends/.*/faults(-lease)?\\.test',
];

/** Matches the tests that `npm run test:all` runs, but `npm run test:ci` leaves out. They run every week, and before each release. */
const RELEASE_TESTS = [
  // Other programs: bundlers, runtimes, browsers, and lock clients in Java and Python.
  'test/package/(editor|nest-10|nest-11|other-versions|with-drivers)\\.test',
  'test/backends/[a-z]+/packed\\.test',
  'test/backends/zookeeper/interop/',
  'test/sample/(browser|copy|demo|ledger|loading)\\.test',
  // Long runs with random faults or many locks.
  'test/tools/chaos/(short-runs|broken-backends)\\.test',
  'test/simulation/(more-seeds|conformance|replay)\\.test',
  'test/backends/all/(leaders|memory-leaks|once|process-exit|replaced-promise|tickets)\\.test',
  'test/backends/zookeeper/(child-processes|load|long-queue|long-ticks|permit-queue|sockets|configuration/servers)\\.test',
  'test/backends/sql/large-table\\.test',
  // Cases that have already passed on the same store, repeated with another driver, topology or ORM.
  'test/backends/redis/(conformance/(grace|ioredis5|node-redis)|configuration/.+-ioredis5|iovalkey)\\.test',
  'test/backends/sql/(postgres/pgbouncer-conformance|orms|transactions/(calls-.+|decorators))\\.test',
  // Earlier releases. Each change still runs the `earlier-releases` test of every store against the last release.
  'test/compat/(mixed-versions/(jobs|starvation)|types)\\.test',
];

/** Checks whether a path with forward slashes matches one of the patterns. */
const matches = (patterns, path) => patterns.some((pattern) => new RegExp(pattern).test(path));

module.exports = { MAIN_TESTS, LINUX_TESTS, RELEASE_TESTS, matches };
