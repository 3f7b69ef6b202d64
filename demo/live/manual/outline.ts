import { escapeHtml, type Token } from './markdown';
import { splitIntoSections } from './sections';

const MIN_HEADINGS = 3;

/** Renders the list for "On this page", or an empty string if the page has too few headings to need one. */
export function renderOutline(tokens: readonly Token[]): string {
  const sections = splitIntoSections(tokens).filter(({ level }) => level === 2 || level === 3);
  if (sections.length < MIN_HEADINGS) return '';

  const items = sections.map(
    ({ level, heading, anchor }) =>
      `<li class="level-${level}"><a href="#${escapeHtml(anchor)}">${escapeHtml(heading)}</a></li>`,
  );
  return `<ul>${items.join('')}</ul>`;
}
