import type * as programs from './servers/all-programs';

/**
 * Installs the server programs before a full run, because an installation can exceed a test's timeout. A test that runs alone installs
 * its programs on first use. A program that cannot be installed is reported here, and fails only the tests that need it.
 */
export default async function installPrograms(): Promise<void> {
  const selection = process.env['NESTLOCK_TEST_SERVERS'];
  if (!selection) return;
  // Import the installers lazily, because they load the database drivers, which `npm test -- test/unit` does not install.
  // eslint-disable-next-line @typescript-eslint/no-require-imports
  const { MAIN_PROGRAMS, OTHER_PROGRAMS } = require('./servers/all-programs') as typeof programs;
  const needed = selection === 'main' ? MAIN_PROGRAMS : [...MAIN_PROGRAMS, ...OTHER_PROGRAMS];
  const results = await Promise.allSettled(needed.map((install) => install()));
  const missing = results.flatMap((result) => (result.status === 'rejected' ? [(result.reason as Error).message] : []));
  for (const message of new Set(missing)) process.stderr.write(`${message}\n`);
}
