import { stem } from 'porter2';

/**
 * Matches a word. MiniSearch's own tokenizer does not split at symbols, so it would not find `Lock` in `Promise<Lock>`.
 */
export const WORD = /[\p{L}\p{N}]+/gu;

/** Does not match before an acronym, or a search for "SQL" would list the pages on PostgreSQL and MySQL first. */
const CAMEL_CASE_BOUNDARY = /(?<=[\p{Ll}\p{N}])(?=\p{Lu}\p{Ll})/u;

export const wordsOf = (text: string): string[] => text.match(WORD) ?? [];

/**
 * Returns the word in lower case, and its stem. The stem alone would not match the beginning of a word, such as
 * "transactio".
 */
export function formsOf(word: string): string[] {
  const lowerCase = word.toLowerCase();
  return [...new Set([lowerCase, stem(lowerCase)])];
}

/** Returns the terms under which a word is indexed: its own forms, and those of each part of a camelCase name. */
export function termsOf(word: string): string[] {
  const parts = word.split(CAMEL_CASE_BOUNDARY);
  const terms = [word, ...parts].flatMap(formsOf);
  return [...new Set(terms)];
}

/**
 * Removes the "s" of a regular plural from a word in lower case. A plural is usually the rarer form, so a section that happens to use it
 * would outrank the sections on the subject.
 */
export function singularOf(word: string): string {
  const wordStem = stem(word);
  return word === `${wordStem}s` ? wordStem : word;
}

/** Returns the last word of a camelCase name, such as "timeout" for `waitTimeout`, or `undefined` if the name is one word. */
export function kindOf(name: string): string | undefined {
  const parts = name.split(CAMEL_CASE_BOUNDARY);
  if (parts.length === 1) return undefined;

  return singularOf(parts.at(-1)!.toLowerCase());
}
