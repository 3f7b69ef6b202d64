// Configures fast-check for all property-based tests. The seed is fixed, so that every run tests the same examples.
import * as fc from 'fast-check';

function positiveInteger(variable: string, otherwise: number): number {
  const given = process.env[variable];
  if (given === undefined) return otherwise;
  if (/^[1-9]\d*$/.test(given)) return Number(given);
  throw new Error(`Expected ${variable} to be a positive integer, got "${given}".`);
}

fc.configureGlobal({
  seed: positiveInteger('NESTLOCK_TEST_SEED', 1),
  numRuns: positiveInteger('NESTLOCK_TEST_EXAMPLES', 300),
});

export { fc };
