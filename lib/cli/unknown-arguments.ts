import { parseArgs } from 'node:util';
import { butGot, show } from '../core/input/checks';
import { LockConfigError } from '../core/errors';
import { suggestName } from '../core/input/option-names';
import { EXAMPLES, OPTIONS } from './usage';

/** Tokenises the arguments before the first "--", including invalid ones. */
function tokensOf(args: readonly string[]) {
  const found = parseArgs({ args: [...args], options: OPTIONS, allowPositionals: true, strict: false, tokens: true });
  return found.tokens;
}

type Token = ReturnType<typeof tokensOf>[number];
type OptionToken = Extract<Token, { kind: 'option' }>;

/**
 * Rejects unknown options, invalid option values and extra words, and suggests a correction.
 *
 * @param afterDashes - the first "--" and all arguments after it
 */
export function rejectUnknownArguments(args: readonly string[], afterDashes: readonly string[]): void {
  const tokens = tokensOf(args);
  const words = tokens.filter((token) => token.kind === 'positional');
  const dash = words.find(({ value }) => /^[–—]/.test(value));
  if (dash) {
    const typed = optionNameOf(dash.value);
    throw new LockConfigError(`Expected two hyphens, as in "--wait", got "${typed}" with a dash. Type them again.`);
  }

  const options = tokens.filter((token) => token.kind === 'option');
  const unknown = options.find(({ name }) => !Object.hasOwn(OPTIONS, name));
  const [name, key, next] = words;
  const isExtraWordFirst = name?.value === 'run' && next && (!unknown || next.index < unknown.index);
  if (isExtraWordFirst) {
    const before = tokens[tokens.indexOf(next) - 1]!;
    throw extraWordError(before, key!.value, next.value, afterDashes.length > 0);
  }

  const beforeUnknown = unknown ? options.slice(0, options.indexOf(unknown)) : options;
  for (const option of beforeUnknown) checkValue(option);
  if (unknown) throw unknownOptionError(args[unknown.index]!);
}

/** Returns the dashes and the name at the start of an argument. Omits the rest, which can contain a password. */
export function optionNameOf(word: string): string {
  return /^[–—]*[\w-]*/.exec(word)![0];
}

/** Creates the error for an extra word after the key of `run`. @param before - the token that precedes the word */
function extraWordError(before: Token, key: string, word: string, hasCommand: boolean): LockConfigError {
  if (before.kind === 'option') {
    const hasNumberOrNoValue = !/[^\d.]/.test(before.value ?? '');
    const belongsToOption = hasCommand ? hasNumberOrNoValue : before.name === 'command';
    if (belongsToOption) {
      return new LockConfigError(
        before.value === undefined
          ? `Expected no value after ${before.rawName}, ${butGot(word)}`
          : `Expected one word after ${before.rawName}, got ${show(before.value)} and ${show(word)}. ` +
              'Put them in quotes.',
      );
    }
  }

  return new LockConfigError(
    hasCommand
      ? `Expected one key before "--", got ${show(key)} and ${show(word)}. A key with spaces needs quotes.`
      : `Expected "--" before the command: nestlock run ${unquoted(key)} -- ${unquoted(word)} …. ` +
          'npm exec and Yarn 1 remove the first "--": write it twice, or use npx.',
  );
}

/** Formats a word for a suggested command line, without any password. */
function unquoted(word: string): string {
  return show(word).slice(1, -1);
}

/** @throws LockConfigError if a flag has a value, or if an option lacks its value */
function checkValue({ name, rawName, value, inlineValue }: OptionToken): void {
  const example = EXAMPLES[name];
  if (example === undefined) {
    if (value === undefined) return;
    throw new LockConfigError(
      `Expected ${rawName} without a value, ${butGot(value)} Write ${rawName}, or leave it out.`,
    );
  }

  const isMissing = value === undefined || (value.startsWith('-') && !inlineValue);
  const isInvalidDuration = /^\d+[a-z]$/.test(example) && !/\d/.test(value ?? '');
  if (isMissing || isInvalidDuration) {
    const got = value === undefined ? 'got no value.' : butGot(value);
    throw new LockConfigError(`Expected ${rawName} ${example} or the like, ${got}`);
  }
}

function unknownOptionError(word: string): LockConfigError {
  const names = Object.keys(OPTIONS);
  const typed = optionNameOf(word);
  const meant = suggestName(typed.replaceAll('-', ''), names);
  const hint = meant === undefined ? '' : `Did you mean --${meant}? `;
  return new LockConfigError(`Unknown option ${typed}. ${hint}Known: --${names.join(', --')}.`);
}
