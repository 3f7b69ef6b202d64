import { parseArgs } from 'node:util';
import { butGot, show, unwrapped, warnOfMistake } from '../core/input/checks';
import { duration } from '../core/input/duration';
import { LockConfigError } from '../core/errors';
import { CALL_OPTIONS, repeatsAfter, SERVICE_OPTIONS } from '../core/input/options';
import type { Command } from './command';
import { type CliBackend, storeOf } from './store';
import { refuseStrangers } from './strangers';
import { OF_RUN, OPTIONS } from './usage';

/** What the command line asks for. Times in ms. */
export interface Order {
  readonly name: 'run' | 'list' | 'free' | 'forget';
  /** For `list`, how keys begin. */
  readonly key: string;
  readonly command: Command;
  readonly wait: number;
  /** Whether to wait for a store that has never answered. */
  readonly isPatient: boolean;
  readonly once: number | undefined;
  readonly ttl: number;
  readonly mode: 'shared' | 'exclusive';
  readonly permits: number | undefined;
  readonly skip: boolean;
  readonly quiet: boolean;
  readonly json: boolean;
  readonly prefix: string | undefined;
  readonly table: string | undefined;
  readonly backend: CliBackend;
}

/** `'help'` and `'version'` if that is all that is wanted. @throws Error for people, with a message that names the cause */
export function readArguments(args: readonly string[], env: NodeJS.ProcessEnv): Order | 'help' | 'version' {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  const own = args.slice(0, end);
  refuseStrangers(own, args.slice(end));
  const { values, positionals } = parseArgs({ args: own, options: OPTIONS, allowPositionals: true });
  if (values.version) return 'version';
  if (values.help || args.length === 0 || args[0] === 'help') return 'help';
  const { words, behind } = divide(positionals, args.slice(end + 1), values.command !== undefined);
  const [name, key = '', ...rest] = words;
  if (name !== 'run' && name !== 'list' && name !== 'free' && name !== 'forget')
    throw new LockConfigError(`Expected run, list, free or forget, ${butGot(name ?? '')}`);
  if (key === '' && name !== 'list') throw new LockConfigError(`Expected a key: nestlock ${name} <key>.`);
  if (rest.length > 0) throw new LockConfigError(`Expected nothing after the key of ${name}, ${butGot(rest[0])}`);
  const foreign = name === 'run' ? undefined : Object.keys(OF_RUN).find((option) => Object.hasOwn(values, option));
  if (foreign !== undefined) warnOfMistake('ARGUMENT', `--${foreign} has no effect with ${name}, only with run.`);
  if (name === 'list' && /^(redis|postgres|mysql|mongodb|sqlite|zk)[\w+]*:/i.test(key))
    throw new LockConfigError('Expected how the keys begin, got a URL. Write --url before it.');
  const { wait, once, ttl, skip = false, shared = false, permits, quiet = false, json = false, table } = values;
  const { prefix = env['NESTLOCK_PREFIX'] } = values;
  if (prefix !== undefined && prefix !== unwrapped(prefix))
    warnOfMistake(
      'ARGUMENT',
      `The prefix ${show(prefix)} has quotes or spaces around it. Has that of the application, too?`,
    );
  if (skip && wait !== undefined) throw new LockConfigError('Expected --skip or --wait, got both.');
  if (once !== undefined && (shared || permits !== undefined))
    throw new LockConfigError('Expected --once without --shared and --permits: only one at a time can do it once.');
  return {
    ...{ name, key, skip, quiet, json, prefix, table },
    command: commandOf(behind, values.command, name),
    wait: skip ? 0 : duration(0, Infinity)('--wait', wait ?? Infinity),
    isPatient: wait !== undefined,
    ttl: SERVICE_OPTIONS.ttl.check('--ttl', ttl ?? SERVICE_OPTIONS.ttl.otherwise),
    once: once === undefined ? undefined : repeatsAfter('--once', once),
    mode: shared || permits !== undefined ? 'shared' : 'exclusive',
    permits:
      permits === undefined
        ? undefined
        : CALL_OPTIONS.run.permits.check('--permits', /^[\s\d.]*\d\s*$/.test(permits) ? Number(permits) : permits),
    backend: storeOf(values.url ?? env['NESTLOCK_URL'], { table, createTable: name === 'run' }),
  };
}

/** Divides what stands around the first "--". Behind it is the command of `run`, unless the key is still missing. */
function divide(
  before: readonly string[],
  after: readonly string[],
  hasScript: boolean,
): { words: readonly string[]; behind: readonly string[] } {
  if (before[0] !== 'run') return { words: [...before, ...after], behind: [] };
  const hasKeyBehind = before.length === 1 && (after[1] === '--' || (hasScript && after.length === 1));
  if (before.length > 1 && after[0] === '--') return { words: before, behind: after.slice(1) }; // for npm exec, which has left both
  return hasKeyBehind ? { words: ['run', after[0]!], behind: after.slice(2) } : { words: before, behind: after };
}

function commandOf(words: readonly string[], script: string | undefined, name: Order['name']): Command {
  if (name === 'run' && (script === undefined) === (words.length === 0))
    throw new LockConfigError(
      `Expected a command after "--", or after -c, got ${script === undefined ? 'none' : 'both'}.`,
    );
  const [first] = script === undefined ? words : [script];
  if (script === undefined && first?.startsWith('--'))
    throw new LockConfigError(`Expected options before "--", got ${first.replace(/=.*/s, '')} after it.`);
  if (first?.trim() === '') throw new LockConfigError('Expected a command, got an empty text. Is a variable unset?');
  return script === undefined ? { words, isScript: false } : { words: [script], isScript: true };
}
