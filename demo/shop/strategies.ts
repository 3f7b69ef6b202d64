import type { SqlStrategy } from 'nestlock/postgres';
import { DATABASE_URLS, isDatabase } from './database/urls';

const STRATEGIES: readonly string[] = ['lease', 'transaction', 'optimistic'] satisfies SqlStrategy[];

/** Returns whether the seats are stored in the database (the ledger). Each sale is then written in the transaction of its lock. */
export function keepsLedger(strategy: SqlStrategy | undefined): boolean {
  return strategy === 'transaction' || strategy === 'optimistic';
}

/**
 * Returns the given strategy, or 'lease' by default. Returns `undefined` if the backend has no strategies.
 *
 * @param setting - the name of the option or variable, for error messages
 * @throws Error if the backend does not support the strategy
 */
export function chooseStrategy(setting: string, value: string | undefined, backend: string): SqlStrategy | undefined {
  if (value === undefined) return isDatabase(backend) ? 'lease' : undefined;
  if (!isDatabase(backend)) {
    const names = Object.keys(DATABASE_URLS).join(' or ');
    throw new Error(`The ${backend} backend has no strategies: omit ${setting}, or use the backend ${names}.`);
  }
  if (STRATEGIES.includes(value)) return value as SqlStrategy;
  throw new Error(`Expected ${setting} to be one of ${STRATEGIES.join(', ')}, got "${value}"`);
}
