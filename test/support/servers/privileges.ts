/**
 * Returns `test` if this process has the privileges for these tests. Otherwise prints the reason, and returns `test.skip`.
 *
 * @throws Error instead of skipping if `CI` is set, so that a successful CI run has run the tests
 */
export function skipIfDenied<T>(test: T & { readonly skip: T }, what: string, reason: string | undefined): T {
  if (reason === undefined) return test;
  const problem = `The ${what} tests need root on Linux: ${reason}`;
  if (process.env['CI']) throw new Error(`${problem}\nCI is set, so they may not be skipped. Run the tests with sudo.`);
  process.stdout.write(`${problem}\nThey are skipped.\n`);
  return test.skip;
}
