import type { Mutant } from '../mutant';

/** Streamed responses, and calls that would be lost. */
export const responses: readonly Mutant[] = [];
