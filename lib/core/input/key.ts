import { LockKeyError } from '../errors';
import { show, warnOfMistake } from './checks';

/** The longest key, in UTF-16 code units. */
export const MAX_KEY_LENGTH = 1_024;

/** The name of a lock, or an array of names to acquire together. Each is a non-empty string of at most 1,024 characters. */
export type LockKey = string | readonly string[];

/** Checks a single key. @throws LockKeyError */
export function checkKey(key: unknown): string {
  if (typeof key !== 'string') throw expected('a string', show(key));
  if (key === '') throw expected('a non-empty string', '""');
  if (key.length > MAX_KEY_LENGTH) {
    throw expected(`at most ${MAX_KEY_LENGTH} characters long`, `${key.length}`);
  }
  if (LONE_SURROGATE.test(key)) throw expected('well-formed Unicode', 'half of a surrogate pair');
  return key;
}

/** Half of a surrogate pair. Rejected, since stores would convert all of them to the same replacement character. */
const LONE_SURROGATE = /\p{Surrogate}/u;

/** Returns the keys without duplicates, sorted: a common order prevents deadlocks. @throws LockKeyError */
export function checkKeys(key: unknown): readonly string[] {
  if (!Array.isArray(key)) return [checkKey(key)];
  if (key.length === 0) throw expected('a string or a non-empty array of strings', '[]');
  return [...new Set(Array.from(key, (each) => checkKey(each)))].sort(); // map() would skip holes
}

/** What a template literal makes of a missing value and of an object, and a placeholder that only decorators replace. */
const MISTAKES =
  /(?<=^|[\s:/|#,=])(?:undefined|null|NaN|Invalid Date)(?=$|[\s:/|#,=])|(?<=^\w+[-_.])(?:undefined|NaN)$|\[object \w+\]|\{(?:\w+\.)*(?:id|\w+(?:Id|_id))\}/;

/** What a file, a shell or an empty variable leaves at the ends of a text, and a variable that a shell did not replace. */
const DOUBTFUL = /^\s|[\s:|,]$|(?<=^|[\s:/|#,=])\$[A-Z_]{2}/;

/** What all of them contain. Five times as fast, and each call looks for it. */
const SUSPICIOUS = /undefined|null|NaN|Invalid Date|\[object |\{|^\s|[\s:|,]$|\$/;

/** What in a text was meant to be a value. */
export function mistakeIn(text: string): string | undefined {
  return SUSPICIOUS.test(text) ? MISTAKES.exec(text)?.[0] : undefined;
}

/** Warns of a key that is hardly meant so: another caller who means the same lock may get another one. */
export function warnOfDoubt(key: string): void {
  const doubt = DOUBTFUL.exec(key)?.[0] ?? mistakeIn(key);
  if (doubt === undefined) return;
  const question = doubt.trim() === '' ? 'is a space too much' : 'is a value missing';
  warnOfMistake('KEY', `In the lock key ${show(key)}, ${question}? It is used as it is.`, doubt); // names may end with a space
}

/**
 * Refuses a key that was meant to contain a value: all callers would share its lock. Not for the templates of decorators, which check
 * the values themselves. @throws LockKeyError
 */
export function refuseMistakes(keys: readonly string[]): readonly string[] {
  for (const key of keys) {
    if (!SUSPICIOUS.test(key)) continue;
    const found = MISTAKES.exec(key)?.[0];
    if (found === undefined) {
      warnOfDoubt(key);
      continue;
    }
    const why = found.startsWith('{')
      ? 'which only @DistributedLock replaces. Write a template literal: `order:${id}`'
      : 'so that all callers would share its lock. Is a variable not set, or an object instead of its id?';
    throw new LockKeyError(`Expected the lock key to contain a value, got one with "${found}", ${why}`, { key });
  }
  return keys;
}

function expected(what: string, got: string): LockKeyError {
  return new LockKeyError(`Expected the lock key to be ${what}, got ${got}.`);
}
