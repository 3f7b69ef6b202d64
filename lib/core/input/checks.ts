import type { Clock } from '../runtime/clock';
import { LockConfigError } from '../errors';
import { adviceOn } from './option-names';
import { visibleLines } from '../runtime/visible';

/** Checks a value and converts it to its final form. @throws LockConfigError */
export type Check<T> = (name: string, value: unknown) => T;

export interface Option<T> {
  readonly check: Check<T>;
  readonly otherwise: T;
  /** Rejects an explicit `undefined`, which may come from an environment variable that is not set. */
  readonly refusesUndefined?: boolean;
}

export type OptionTable<T> = { readonly [Name in keyof T]-?: Option<T[Name]> };

export type Resolved<Table> = { readonly [Name in keyof Table]: Table[Name] extends Option<infer T> ? T : never };

export function option<T>(check: Check<T>): Option<T | undefined>;
export function option<T, D>(check: Check<T>, otherwise: D): Option<T | D>;
export function option<T>(check: Check<T>, otherwise?: T): Option<T | undefined> {
  return { check, otherwise };
}

export function defaultsOf<T extends object>(table: OptionTable<T>): T {
  const rows = Object.entries<Option<unknown>>(table);
  return Object.fromEntries(rows.map(([name, { otherwise }]) => [name, otherwise])) as T;
}

/**
 * Checks the given options, and adds the defaults. `caller` names the function in messages, as in `'run()'`.
 *
 * @throws LockConfigError
 */
export function resolveOptions<T extends object>(
  caller: string,
  given: unknown,
  table: OptionTable<T>,
  defaults: T = defaultsOf(table),
): T {
  const resolved = { ...defaults } as Record<string, unknown>;
  for (const [name, value] of Object.entries(checkNames(caller, given as object, table))) {
    const { check, refusesUndefined } = table[name as keyof T] as Option<unknown>;
    if (value !== undefined || refusesUndefined) resolved[name] = check(name, value);
  }
  return resolved as T;
}

/**
 * Copies the options into a plain object, because spreading a class instance would lose its getters and
 * inherited properties.
 */
function ownOptions<T extends object>(given: T, known: object): T {
  if (Object.getPrototypeOf(given) === Object.prototype) return given;
  const names = Object.keys(known).filter((name) => name in given) as (keyof T)[];
  return Object.fromEntries(names.map((name) => [name, given[name]])) as T;
}

/**
 * Checks that `given` is an object with no property outside `known`, and returns its options.
 *
 * @throws LockConfigError
 */
export function checkNames<T extends object>(caller: string, given: T, known: object): T {
  const fail = (what: string): never => {
    throw new LockConfigError(`${what} Known: ${Object.keys(known).join(', ')}.`);
  };

  const options = isObject(given) ? ownOptions(given, known) : {};
  if (!isPlainObject(given) && Object.keys(options).length === 0) {
    fail(`Expected the options of ${caller} to be an object, got ${show(given)}.`);
  }

  const name = Object.keys(given).find((each) => !Object.hasOwn(known, each));
  if (name === undefined) return options as T;

  const what = show(given);
  const advice = what === 'an object' ? adviceOn(name, known) : `Expected an options object, got ${what}.`;
  return fail(`Unknown option "${name}" of ${caller}. ${advice}`.trimEnd());
}

/**
 * Checks that the critical section is a function. A promise would already be running before the lock is held.
 *
 * @throws LockConfigError
 */
export function checkFunction(call: string, name: string, value: unknown): void {
  if (typeof value === 'function') return;
  throw new LockConfigError(
    `Expected "${name}" of ${call}() to be a function, got ${show(value)}. Write ${call}(key, () => …, options).`,
  );
}

/** How often each warning has been emitted. */
const warnings = new Map<string, number>();

/**
 * Warns about input that is valid but probably a mistake.
 * Emits each warning at most five times, because the call may be frequent.
 */
export function warnOfMistake(code: 'ARGUMENT' | 'KEY', message: string): void {
  const times = warnings.get(message) ?? 0;
  if (times >= 5 || warnings.size >= 100) return;
  warnings.set(message, times + 1);
  emitWarning(code, message);
}

/** Emits a process warning with the code `NESTLOCK_<code>`. */
export function emitWarning(code: string, ...lines: string[]): void {
  process.emitWarning(visibleLines(lines), { type: 'NestlockWarning', code: `NESTLOCK_${code}` });
}

/**
 * Rejects further arguments, which only JavaScript callers can pass. Use it where dropping such an argument would
 * change the result, as with options in the wrong place. Ignores the index and array that `Array.map()` adds.
 *
 * @throws LockConfigError
 */
export function rejectExtraArguments(call: string, args: ArrayLike<unknown>, known: 1 | 2, advice: string): void {
  if (args.length <= known) return;

  const { 0: value, 1: index, 2: list } = args;
  const isByMap = Array.isArray(list) && list[index as number] === value;
  if (isByMap) return;

  const hasExtraValue = Array.from(args).some((arg, i) => i >= known && arg !== undefined);
  if (!hasExtraValue) return;

  const count = known === 1 ? 'one argument' : 'at most two arguments';
  throw new LockConfigError(`Expected ${call} to have ${count}, got ${args.length}. ${advice}`);
}

/**
 * Rejects a second argument to a backend factory.
 *
 * @param option - the option name under which to pass the first argument instead
 * @throws LockConfigError
 */
export function rejectSecondArgument(call: string, args: ArrayLike<unknown>, option: string): void {
  rejectExtraArguments(`${call}()`, args, 1, `Write ${call}({ ${option}, … }). ${IF_ALREADY_DEPLOYED}`);
}

/** The advice for options in a further argument, such as a `prefix` or `table` that running instances do not use. */
export const IF_ALREADY_DEPLOYED =
  'If instances have already run with this call, only remove the further arguments, which had no effect: ' +
  'applying them can move the locks.';

/** Matches from the first to the last character that is neither whitespace nor a zero-width character. */
const CONTENT = /[^\s\u200B-\u200D\u2060](?:.*[^\s\u200B-\u200D\u2060])?/s;

const WRAPPED = /^(?:(["'`])(?<quoted>.*)\1|[“‘<](?<bracketed>.*)[”’>])$/s;

/** Strips the whitespace, quotes and angle brackets that files, shells and copy-and-paste leave around a value. */
export function unwrapped(text: string): string {
  const content = CONTENT.exec(text)?.[0] ?? '';
  const { quoted, bracketed } = WRAPPED.exec(content)?.groups ?? {};
  return (quoted ?? bracketed ?? content).trim();
}

/**
 * Warns if a name that locates locks has quotes or whitespace around it, as an env file that is read literally leaves
 * them. The name is used as it is, because running instances may hold locks under it.
 */
export function warnIfWrapped(
  option: string,
  value: string,
  warn = (message: string): void => warnOfMistake('ARGUMENT', message),
): void {
  if (value === unwrapped(value)) return;
  warn(
    `The ${option} ${show(value)} has quotes or spaces around it. Instances whose ${option} lacks them use other locks.`,
  );
}

/**
 * Matches the typical values of an unset environment variable, and unexpanded references such as `$URL` and `${URL}`.
 */
const UNSET = /^"?\s*(?:(?:undefined|null|NaN|\$\w+|\$\{\w+\})\s*)?"?$/;

/**
 * Formats the end of a message about an invalid value, as in `got "5".` Adds a hint if the value suggests an
 * unset variable.
 */
export function butGot(value: unknown): string {
  const shown = show(value);
  const hint = UNSET.test(shown) ? ' Is an environment variable unset?' : '';
  return `got ${shown}.${hint}`;
}

export function expected(name: string, what: string, got: unknown): LockConfigError {
  return new LockConfigError(`Expected "${name}" to be ${what}, ${butGot(got)}`);
}

/**
 * Returns a suffix for the error message if the value is a string, which probably comes from an environment variable.
 */
const stringHint = (value: unknown): string => (typeof value === 'string' ? ', not a string' : '');

export function integer(min: number, max: number): Check<number> {
  return (name, value) => {
    if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return value as number;
    throw expected(name, `an integer from ${min} to ${max}${stringHint(value)}`, value);
  };
}

export function text(maxLength: number): Check<string> {
  return (name, value) => {
    if (typeof value === 'string' && value.length <= maxLength) return value;
    throw expected(name, `a string of at most ${maxLength} characters`, value);
  };
}

export const nonEmptyString: Check<string> = (name, value) => {
  if (typeof value === 'string' && value !== '') return value;
  throw expected(name, 'a non-empty string', value);
};

export const flag: Check<boolean> = (name, value) => {
  if (typeof value === 'boolean') return value;
  throw expected(name, `true or false${stringHint(value)}`, value);
};

export const clock: Check<Clock> = (name, value) => {
  const { now, setTimeout, clearTimeout } = Object(value) as Partial<Clock>;
  if ([now, setTimeout, clearTimeout].every((method) => typeof method === 'function')) return value as Clock;
  throw expected(name, 'a clock, such as new FakeClock()', value);
};

/** @param list - describes the values in the message */
export function oneOf<T extends string | boolean>(
  values: readonly T[],
  list = `one of ${values.join(', ')}`,
): Check<T> {
  return (name, value) => {
    if (values.includes(value as T)) return value as T;
    throw expected(name, list, value);
  };
}

/** @param what - describes the object in the message: "an object with ioredis's options" */
export function plainObject(what: string): Check<object> {
  return (name, value) => {
    if (isPlainObject(value)) return value;
    throw expected(name, what, value);
  };
}

/**
 * Checks for an options object. Excludes class instances without own properties, such as promises, which would
 * look like `{}`.
 */
function isPlainObject(value: unknown): value is Record<string, unknown> {
  return isObject(value) && (Object.keys(value).length > 0 || show(value) === 'an object');
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Describes a value for an error message: short, on one line. Never throws. */
export function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(excerptOf(value));
  if (typeof value === 'bigint') return excerptOf(`${value}n`);
  if (typeof value === 'symbol') return excerptOf(value.toString());
  if (typeof value === 'function') return value.name ? `function ${excerptOf(String(value.name))}` : 'a function';
  if (typeof value !== 'object' || value === null) return String(value);
  if (Array.isArray(value)) return value.length === 0 ? '[]' : `an array of ${value.length}`;

  const name = (value as { constructor?: { name?: unknown } }).constructor?.name;
  const hasClass = typeof name === 'string' && name !== '' && name !== 'Object';
  return hasClass ? `an instance of ${excerptOf(name)}` : 'an object'; // parsed JSON can have any name here
}

/** Redacts the whole text before it shortens it, because the sign of a password may follow the password. */
function excerptOf(text: string): string {
  const redacted = withoutSecrets(text);
  return redacted.length > 60 ? `${redacted.slice(0, 60)}…` : redacted;
}

/**
 * The signs of a password. The first two begin only at the start of a word: a search from each ":" or "passw" would
 * take quadratic time.
 */
const PASSWORD_SIGNS = [
  /(?<!\S)[^\s:]*:\S+@[\w[]/, // user:password@host
  /\b(?=\w*passw)\w+\s*=/i,
  /(?:pwd|[?&]auth)\s*=/i,
  /\s-\w/, // an option in a command line
];

/**
 * Redacts a string that may contain a password.
 * Keeps only the first word of a URL, or of a command line that contains a URL.
 */
export function withoutSecrets(text: string): string {
  const [, word, rest] = /^["'\s]*([a-z][\w+.-]*)(?![\w+.-])([^@]*?):\/\//is.exec(text) ?? [];
  if (word !== undefined) return rest === '' ? `${word}://…` : `${word}…`;

  const mayHavePassword = PASSWORD_SIGNS.some((sign) => sign.test(text));
  return mayHavePassword ? '…' : text;
}
