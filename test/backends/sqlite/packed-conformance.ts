/**
 * The source of a program that runs the conformance cases on SQLite files, and prints the number of cases and the failures. A command-line
 * argument limits how many cases run concurrently.
 */
export const SQLITE_CONFORMANCE = `
  const { mkdtempSync } = require('node:fs');
  const { join } = require('node:path');
  const { setTimeout: sleep } = require('node:timers/promises');
  const { memoryBackend } = require('nestlock');
  const { sqliteBackend } = require('nestlock/sqlite');
  const { faultyBackend, lockBackendCases } = require('nestlock/testing');
  const folder = mkdtempSync(join(__dirname, 'locks-'));
  const lost = { lose: 'request' };
  const down = { acquire: lost, renew: lost, release: lost, inspect: lost };
  const harness = (file) => ({
    ...{ ttl: 2_000, renewedTtl: 3_000, advance: (ms) => sleep(ms), residue: async () => [] },
    connect: async () => sqliteBackend(file),
    connectCuttable: async () => {
      const faults = {};
      return { backend: faultyBackend(sqliteBackend(file), faults), cut: () => void Object.assign(faults, down) };
    },
    unreachable: async () => faultyBackend(memoryBackend(), down),
  });
  const cases = lockBackendCases(['acquire', 'shared', 'permits', 'fifo', 'handoff', 'leases', 'fair', 'reacquire'])
    .filter(({ harnessMethod }) => !harnessMethod);
  const play = ({ name, run }, i) => run(harness(join(folder, i + '.db'))).then(() => [], (error) => [name + ': ' + error]);
  const [pending, results] = [cases.entries(), []];
  const playPending = async () => {
    for (const [i, each] of pending) results.push(await play(each, i));
  };
  Promise.all(Array.from({ length: Number(process.argv[2] ?? cases.length) }, playPending)).then(() =>
    console.log(JSON.stringify({ played: results.length, failed: results.flat() })),
  );
`;
