import type { Mutant } from '../mutant';

/** Locks that end before the commit of a transaction, or are refused without cause. */
export const openTransactions: readonly Mutant[] = [];
