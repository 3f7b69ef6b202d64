import { LockKeyError } from '../errors';
import { show } from './checks';

/** The longest key, in UTF-16 code units. */
export const MAX_KEY_LENGTH = 1_024;

/**
 * The name of a lock, or an array of names to acquire together. Each is a non-empty string of at most 1,024 characters.
 */
export type LockKey = string | readonly string[];

/** Checks a single key. @throws LockKeyError */
export function checkKey(key: unknown): string {
  if (typeof key !== 'string') throw expected('a string', show(key));
  if (key === '') throw expected('a non-empty string', '""');
  if (key.length > MAX_KEY_LENGTH) {
    throw expected(`at most ${MAX_KEY_LENGTH} characters long`, `${key.length}`);
  }
  // Stores would turn every unpaired surrogate into the same character.
  if (!key.isWellFormed()) throw expected('well-formed Unicode', 'half of a surrogate pair');
  return key;
}

/**
 * Returns the keys sorted and without duplicates. Acquiring keys in the same order everywhere prevents deadlocks.
 *
 * @throws LockKeyError
 */
export function checkKeys(key: unknown): readonly string[] {
  if (!Array.isArray(key)) return [checkKey(key)];
  if (key.length === 0) {
    throw expected('a string or a non-empty array of strings', '[]. If there is nothing to lock, skip the call');
  }

  const keys = Array.from(key, (each) => checkKey(each)); // map() would skip holes
  return [...new Set(keys)].sort();
}

/** Matches a segment that has only missing values, such as `null` or `undefined undefined`. */
const MISSING_SEGMENT = /^(?:(?:undefined|null|NaN|Invalid Date)(?:\s+|$))+$/;

/**
 * Matches the characters between the segments of a key.
 * Not whitespace, because a segment may be a phrase that a user has typed.
 */
const SEPARATOR = /[:/|#,=]/;

/** Matches a missing value that is a separate word, as in `app undefined:`. */
const MISSING_WORD = /(?<=^|[\s:/|#,=])(?:undefined|null|NaN|Invalid Date)(?=$|[\s:/|#,=])/;

/**
 * Matches other traces of a failed interpolation: `order-undefined`, `[object Object]`, or `{id}` outside a decorator.
 * The lookahead comes first, because a lookbehind at every position would take quadratic time.
 */
const FAILED_INTERPOLATION =
  /(?=(?:undefined|NaN)$)(?<=^\w+[-_.])\w+|\[object \w+\]|\{(?:\w+\.)*(?:id|\w+(?:Id|_id))\}/;

/** A pre-filter for the patterns above. It is five times as fast, which matters because every call checks its key. */
const SUSPICIOUS = /undefined|null|NaN|Invalid Date|\[object |\{/;

/** Returns the trace of a failed interpolation in a prefix or key template. These strings contain no user input. */
export function failedInterpolationIn(text: string): string | undefined {
  return MISSING_WORD.exec(text)?.[0] ?? FAILED_INTERPOLATION.exec(text)?.[0];
}

/** Returns the trace of a failed interpolation in a key. A word such as `null` counts only if it is a whole segment. */
function failedInterpolationInKey(key: string): string | undefined {
  const segments = key.split(SEPARATOR).map((segment) => segment.trim());
  return segments.find((segment) => MISSING_SEGMENT.test(segment)) ?? FAILED_INTERPOLATION.exec(key)?.[0];
}

/**
 * Rejects a key such as `order:undefined`, because all callers would share its lock.
 * Not used for the key templates of decorators, whose values are checked separately. @throws LockKeyError
 */
export function rejectFailedInterpolation(keys: readonly string[]): readonly string[] {
  for (const key of keys) {
    if (!SUSPICIOUS.test(key)) continue;

    const found = failedInterpolationInKey(key);
    if (found === undefined) continue;

    const message = `Expected the lock key to contain a value, got one with "${found}", ${explanationOf(found)}`;
    throw new LockKeyError(message, { key });
  }
  return keys;
}

/** Explains the trace of a failed interpolation, and says what to do. */
function explanationOf(found: string): string {
  if (found.startsWith('{')) return 'which only @DistributedLock replaces. Write a template literal: `order:${id}`';

  const why = 'so that all callers would share its lock. Is a variable not set, or an object instead of its id?';
  return found === 'null' ? `${why} If null is a valid value, give it a name: \`folder:\${parentId ?? 'root'}\`` : why;
}

function expected(what: string, got: string): LockKeyError {
  return new LockKeyError(`Expected the lock key to be ${what}, got ${got}.`);
}
