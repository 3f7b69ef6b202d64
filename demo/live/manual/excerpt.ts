import { escapeHtml } from './markdown';
import { WORD } from './search-index';

const WORDS_BEFORE_MATCH = 8;
const EXCERPT_WORDS = 30;

/** Renders the part of `text` around the first of the lower-case `terms` as HTML, and highlights the terms. */
export function renderExcerpt(text: string, terms: readonly string[]): string {
  const isTerm = (word: string): boolean => terms.includes(word.toLowerCase());

  const words = text.split(' ');
  const firstMatch = words.findIndex((word) => word.match(WORD)?.some(isTerm));
  const start = Math.max(0, firstMatch - WORDS_BEFORE_MATCH);
  const end = start + EXCERPT_WORDS;

  const shown = words.slice(start, end);
  if (start > 0) shown.unshift('…');
  if (end < words.length) shown.push('…');

  // Highlight each part separately, because a search for "amp" would otherwise match inside `&amp;`.
  const parts = shown.join(' ').split(new RegExp(`(${WORD.source})`, 'u'));
  return parts.map((part) => (isTerm(part) ? `<mark>${escapeHtml(part)}</mark>` : escapeHtml(part))).join('');
}
