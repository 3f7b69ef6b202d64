import { parseArgs } from 'node:util';
import { butGot } from '../core/input/checks';
import { duration } from '../core/input/duration';
import { LockConfigError } from '../core/errors';
import { CALL_OPTIONS, oncePeriod, SERVICE_OPTIONS } from '../core/input/options';
import type { Command } from './command';
import { type CliBackend, storeOf } from './store';
import { optionNameOf, rejectUnknownArguments } from './unknown-arguments';
import { RUN_OPTIONS, OPTIONS } from './usage';

/** Matches the start of a store's URL. */
const STORE_URL = /^(redis|postgres|mysql|mongodb|sqlite|zk)[\w+]*:/i;

/** The options as the user has typed them. */
type OptionValues = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>['values'];

/** The parsed command line. Durations are in ms. */
export interface CliOptions {
  readonly name: 'run' | 'list' | 'free' | 'forget';
  /** The lock key or, for `list`, the key prefix to filter by. */
  readonly key: string;
  readonly command: Command;
  readonly wait: number;
  /** Whether to wait for a store that is unavailable from the start. Set by an explicit `--wait`. */
  readonly waitsForStore: boolean;
  readonly once: number | undefined;
  readonly ttl: number;
  readonly mode: 'shared' | 'exclusive';
  readonly permits: number | undefined;
  readonly skip: boolean;
  readonly quiet: boolean;
  readonly json: boolean;
  readonly prefix: string | undefined;
  readonly table: string | undefined;
  /** Whether `--url` names the store, instead of the environment. */
  readonly hasUrlOption: boolean;
  readonly backend: CliBackend;
}

/**
 * Parses the command line. Returns `'help'` or `'version'` if only that output is requested.
 *
 * @throws Error with a message for the user, if an argument is invalid
 */
export function readArguments(args: readonly string[], env: NodeJS.ProcessEnv): CliOptions | 'help' | 'version' {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  const own = args.slice(0, end);
  rejectUnknownArguments(own, args.slice(end));

  const { values, positionals } = parseArgs({ args: own, options: OPTIONS, allowPositionals: true });
  if (values.version) return 'version';
  if (values.help || args.length === 0 || args[0] === 'help') return 'help';

  const { words, command } = splitAtDashes(positionals, args.slice(end + 1), values.command !== undefined);
  const { name, key } = subcommandOf(words);
  if (name !== 'run') rejectRunOnlyOption(name, values);
  if (name === 'list' && STORE_URL.test(key)) {
    throw new LockConfigError('Expected the start of a key, got a URL. Write --url before it.');
  }

  rejectConflicts(values);

  const { skip = false, quiet = false, json = false, prefix = env['NESTLOCK_PREFIX'], table } = values;
  return {
    name,
    key,
    skip,
    quiet,
    json,
    prefix,
    table,
    command: commandOf(command, values.command, name),
    ...lockOptionsOf(values),
    hasUrlOption: values.url !== undefined,
    backend: storeOf(values.url ?? env['NESTLOCK_URL'], { table, createTable: name === 'run' }),
  };
}

/**
 * Splits the arguments around the first "--" into the CLI's own words and the command to run. For `run`, the command
 * follows the "--", unless the key is still missing: a key that starts with a dash is also written after a "--".
 */
function splitAtDashes(
  before: readonly string[],
  after: readonly string[],
  hasScript: boolean,
): { words: readonly string[]; command: readonly string[] } {
  if (before[0] !== 'run') return { words: [...before, ...after], command: [] };

  // Users write "--" twice because npm exec removes the first one. If it was not removed, skip the duplicate.
  if (before.length > 1 && after[0] === '--') return { words: before, command: after.slice(1) };

  const isKeyAfterDashes = before.length === 1 && (after[1] === '--' || (hasScript && after.length === 1));
  return isKeyAfterDashes ? { words: ['run', after[0]!], command: after.slice(2) } : { words: before, command: after };
}

/** Reads the name of the subcommand and its key from the CLI's own words. */
function subcommandOf(words: readonly string[]): Pick<CliOptions, 'name' | 'key'> {
  const [name, key = '', ...rest] = words;
  if (name !== 'run' && name !== 'list' && name !== 'free' && name !== 'forget') {
    throw new LockConfigError(`Expected run, list, free or forget, ${butGot(name ?? '')}`);
  }
  if (key === '' && name !== 'list') throw new LockConfigError(`Expected a key: nestlock ${name} <key>.`);
  if (rest.length > 0) throw new LockConfigError(`Expected nothing after the key of ${name}, ${butGot(rest[0])}`);
  return { name, key };
}

function rejectRunOnlyOption(name: CliOptions['name'], values: OptionValues): void {
  // Dropping --quiet changes no result.
  const runOnlyOption = Object.keys(RUN_OPTIONS).find((option) => option !== 'quiet' && Object.hasOwn(values, option));
  if (runOnlyOption !== undefined) {
    throw new LockConfigError(`Expected --${runOnlyOption} only with run, got it with ${name}. Remove the option.`);
  }
}

function rejectConflicts({ skip, wait, once, shared, permits }: OptionValues): void {
  if (skip && wait !== undefined) throw new LockConfigError('Expected --skip or --wait, got both.');
  if (once !== undefined && (shared || permits !== undefined)) {
    throw new LockConfigError('Expected --once without --shared and --permits: --once needs an exclusive lock.');
  }
}

/** Validates the options that control how the lock is acquired, and applies their defaults. */
function lockOptionsOf(
  values: OptionValues,
): Pick<CliOptions, 'wait' | 'waitsForStore' | 'ttl' | 'once' | 'mode' | 'permits'> {
  const { skip, wait, ttl, once, shared, permits } = values;
  return {
    wait: skip ? 0 : duration(0, Infinity)('--wait', wait ?? Infinity),
    waitsForStore: wait !== undefined,
    ttl: SERVICE_OPTIONS.ttl.check('--ttl', ttl ?? SERVICE_OPTIONS.ttl.otherwise),
    once: once === undefined ? undefined : oncePeriod('--once', once),
    mode: shared || permits !== undefined ? 'shared' : 'exclusive',
    permits: permitsOf(permits),
  };
}

function permitsOf(given: string | undefined): number | undefined {
  if (given === undefined) return undefined;
  const isNumeric = /^[\s\d.]*\d\s*$/.test(given);
  return CALL_OPTIONS.run.permits.check('--permits', isNumeric ? Number(given) : given);
}

function commandOf(words: readonly string[], script: string | undefined, name: CliOptions['name']): Command {
  const hasScript = script !== undefined;
  const hasWords = words.length > 0;
  const hasBothOrNeither = hasScript === hasWords;
  if (name === 'run' && hasBothOrNeither) {
    const given = hasScript ? 'both' : 'none';
    throw new LockConfigError(`Expected a command after "--", or after -c, got ${given}.`);
  }

  const first = script ?? words[0];
  if (!hasScript && first?.startsWith('--')) {
    throw new LockConfigError(`Expected options before "--", got ${optionNameOf(first)} after it.`);
  }
  if (first?.trim() === '') throw new LockConfigError('Expected a command, got an empty string. Is a variable unset?');

  return hasScript ? { words: [script], isScript: true } : { words, isScript: false };
}
