import { escapeHtml } from './markdown';
import { termsOf, WORD } from './terms';

const WORDS_BEFORE_MATCH = 8;
const EXCERPT_WORDS = 30;

/**
 * Renders the part of `text` around the first word that has one of the `terms` as HTML, and highlights all such words.
 */
export function renderExcerpt(text: string, terms: readonly string[]): string {
  const isMatch = (word: string): boolean => termsOf(word).some((term) => terms.includes(term));

  const words = text.split(' ');
  const firstMatch = words.findIndex((word) => word.match(WORD)?.some(isMatch));
  const start = Math.max(0, firstMatch - WORDS_BEFORE_MATCH);
  const end = start + EXCERPT_WORDS;

  const shown = words.slice(start, end);
  if (start > 0) shown.unshift('…');
  if (end < words.length) shown.push('…');

  // Highlight each part separately, because a search for "amp" would otherwise match inside `&amp;`.
  const parts = shown.join(' ').split(new RegExp(`(${WORD.source})`, 'u'));
  return parts.map((part) => (isMatch(part) ? `<mark>${escapeHtml(part)}</mark>` : escapeHtml(part))).join('');
}
