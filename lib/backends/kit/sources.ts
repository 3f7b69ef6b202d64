import type { Check, Option } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';

/**
 * Defines an option that says where to connect.
 * Rejects an explicit `undefined`, which may come from an unset environment variable.
 */
export function source<T>(check: Check<T>): Option<T | undefined> {
  return { check, otherwise: undefined, refusesUndefined: true };
}

/**
 * Checks that `given` says where to connect: with exactly one source option, such as "url", or with the driver's
 * "options" alone.
 *
 * @param names - the names of the source options. The first is the option that takes the application's own client
 * @throws LockConfigError if the check fails
 */
export function checkSources(caller: string, given: object, names: readonly [string, ...string[]]): void {
  const values = given as Readonly<Record<string, unknown>>;
  const { options } = values;
  const client = values[names[0]];
  const found = names.filter((name) => Object.hasOwn(given, name));
  const hasNoSource = found.length === 0 && options === undefined;
  if (found.length > 1 || hasNoSource) {
    const list = names.length > 2 ? `one of ${names.join(', ')}` : `either "${names.join('" or "')}"`;
    const got = found.join(' and ') || 'none of them';
    throw new LockConfigError(`Expected the options of ${caller}() to have ${list}, or only "options", got ${got}.`);
  }

  if (client && options) {
    throw new LockConfigError(`"options" cannot be used with "${names[0]}", which has its own options.`);
  }
}
