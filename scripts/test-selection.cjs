/**
 * Matches the test files that `npm run test:all` runs, but `npm run test:ci` leaves out. They run every week, and before each release.
 * None of them is the only test that detects a mutant: test/tools/mutants/mutants.test.ts checks this.
 */
module.exports = [
  // Other programs: package managers, bundlers, runtimes, browsers, and lock clients in Java and Python.
  'package/(?!(package|public-api|import-rules)\\.test)',
  'backends/\\w+/packed\\.test',
  'backends/zookeeper/(interop/|forced-session-end)',
  'sample/(browser|copy|demo|ledger|loading)\\.test',
  // Long runs with random faults or many locks.
  'tools/chaos/(short-runs|broken-backends)\\.test',
  'simulation/(more-seeds|conformance|replay)\\.test',
  'backends/all/(leaders|memory-leaks|once|partitions|process-exit|replaced-promise|tickets)\\.test',
  'backends/zookeeper/(load|long-queue|long-ticks|permit-queue|sockets|configuration/servers)\\.test',
  'backends/sql/large-table\\.test',
  // Cases that have already passed on the same store, repeated with another driver, topology or ORM.
  'backends/redis/(conformance/(grace|ioredis5|node-redis)|configuration/[\\w-]+-ioredis5|iovalkey)\\.test',
  'backends/sql/(postgres/pgbouncer-conformance|orms|transactions/(calls-[\\w-]+|decorators))\\.test',
  // Earlier releases. Each change still runs the `earlier-releases` test of every store against the last release.
  'compat/(mixed-versions/starvation|types)\\.test',
].map((pattern) => `/test/${pattern}`);
