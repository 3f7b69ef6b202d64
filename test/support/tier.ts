/** Whether this is a plain `npm test`, which leaves repetitions to `npm run test:ci`. A file that is run by its path runs completely. */
export const IS_MAIN_RUN = ['main', 'portable'].includes(process.env['NESTLOCK_TEST_TIER'] ?? '');

/** Returns the variants for which a test is repeated. A plain `npm test` runs only the last one. */
export const variantsOf = <T>(variants: readonly T[]): readonly T[] => (IS_MAIN_RUN ? variants.slice(-1) : variants);

/** Whether this is `npm run test:ci`, which leaves some repetitions to `npm run test:all`. */
export const IS_CI_RUN = process.env['NESTLOCK_TEST_TIER'] === 'ci';
