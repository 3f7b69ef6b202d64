import type { ProgramName } from './all-programs';

/** The programs that `npm test` could not install. Only scripts/test.mjs sets the variable. */
const LEFT_OUT = (process.env['NESTLOCK_TEST_LEFT_OUT'] ?? '').split(',');

/** Returns `test`, or its `skip` variant if `npm test` leaves out the tests of this program. */
export function whereInstalled<T>(program: ProgramName, test: T & { readonly skip: T }): T {
  return LEFT_OUT.includes(program) ? test.skip : test;
}
