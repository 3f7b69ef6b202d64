import { parseArgs } from 'node:util';
import { butGot, show } from '../core/input/checks';
import { LockConfigError } from '../core/errors';
import { meantBy } from '../core/input/option-names';
import { EXAMPLES, OPTIONS } from './usage';

/** All words before the first "--", also those that are wrong. */
function tokensOf(args: readonly string[]) {
  const found = parseArgs({ args: [...args], options: OPTIONS, allowPositionals: true, strict: false, tokens: true });
  return found.tokens;
}

type Token = ReturnType<typeof tokensOf>[number];
type OptionToken = Extract<Token, { kind: 'option' }>;

/** Refuses what is neither a key nor an option, and says what was meant. @param behind - from the first "--" on */
export function refuseStrangers(args: readonly string[], behind: readonly string[]): void {
  const tokens = tokensOf(args);
  const words = tokens.filter((token) => token.kind === 'positional');
  const dash = words.find(({ value }) => /^[–—]/.test(value));
  if (dash)
    throw new LockConfigError(
      `Expected two hyphens, as in "--wait", got "${dash.value}" with a dash. Type them again.`,
    );
  const options = tokens.filter((token) => token.kind === 'option');
  const unknown = options.find(({ name }) => !Object.hasOwn(OPTIONS, name));
  const [name, key, next] = words;
  if (name?.value === 'run' && next && (!unknown || next.index < unknown.index))
    throw surplusWord(tokens[tokens.indexOf(next) - 1]!, key!.value, next.value, behind.length > 0);
  options.slice(0, unknown && options.indexOf(unknown)).forEach(checkValue);
  if (unknown) throw unknownOption(args[unknown.index]!);
}

/** For a word after the key of `run`. @param before - what stands before it */
function surplusWord(before: Token, key: string, word: string, hasCommand: boolean): LockConfigError {
  const isOfOption =
    before.kind === 'option' && (hasCommand ? !/[^\d.]/.test(before.value ?? '') : before.name === 'command');
  if (isOfOption)
    return new LockConfigError(
      before.value === undefined
        ? `Expected no value after ${before.rawName}, ${butGot(word)}`
        : `Expected one word after ${before.rawName}, got ${show(before.value)} and ${show(word)}. Put them in quotes.`,
    );
  return new LockConfigError(
    hasCommand
      ? `Expected one key before "--", got ${show(key)} and ${show(word)}. A key with spaces needs quotes.`
      : `Expected "--" before the command: nestlock run ${key} -- ${show(word).slice(1, -1)} …. ` +
          'npm exec and Yarn 1 take the first "--" away: write it twice, or use npx.',
  );
}

/** @throws LockConfigError if the option has a value and needs none, or the other way round */
function checkValue({ name, rawName, value, inlineValue }: OptionToken): void {
  const example = EXAMPLES[name];
  if (example === undefined) {
    if (value === undefined) return;
    throw new LockConfigError(
      `Expected ${rawName} without a value, ${butGot(value)} Write ${rawName}, or leave it out.`,
    );
  }
  const isNone = value === undefined || (value.startsWith('-') && !inlineValue);
  const isNoTime = /^\d+[a-z]$/.test(example) && !/\d/.test(value ?? '');
  if (isNone || isNoTime)
    throw new LockConfigError(
      `Expected ${rawName} ${example} or the like, ${value === undefined ? 'got no value.' : butGot(value)}`,
    );
}

function unknownOption(word: string): LockConfigError {
  const names = Object.keys(OPTIONS);
  const [typed = ''] = /^-+[\w-]+/.exec(word) ?? []; // anything after it can be a password
  const meant = meantBy(typed.replaceAll('-', ''), names);
  const hint = meant === undefined ? '' : `Did you mean --${meant}? `;
  return new LockConfigError(`Unknown option ${typed}. ${hint}Known: --${names.join(', --')}.`);
}
