import { renderExcerpt } from './excerpt';
import { urlOf } from './files';
import { layout } from './layout';
import { escapeHtml } from './markdown';
import type { SearchResult } from './search-index';

const MAX_RESULTS = 50;

/** Renders the results of a search as an HTML document. */
export function renderSearchPage(query: string, results: readonly SearchResult[]): string {
  const items = results.slice(0, MAX_RESULTS).map(renderResult);
  const summary = escapeHtml(summaryOf(query, results.length));
  const content = `<h1>Search</h1><p>${summary}</p><ol class="results">${items.join('')}</ol>`;

  const title = query === '' ? 'Search' : `Search: ${query}`;
  return layout({ path: 'search', title, content, query });
}

function summaryOf(query: string, count: number): string {
  if (query === '') return 'Enter an API name or a few words in the search field.';
  if (count === 0) return `No section contains “${query}”. Check the spelling.`;
  if (count === 1) return `1 result for “${query}”.`;
  if (count > MAX_RESULTS) return `The first ${MAX_RESULTS} of ${count} results for “${query}”.`;
  return `${count} results for “${query}”.`;
}

function renderResult({ path, title, level, heading, anchor, text, terms }: SearchResult): string {
  const href = `${urlOf(path)}#${anchor}`;
  const label = level > 1 ? `${title} › ${heading}` : title;

  return `
    <li>
      <h2><a href="${escapeHtml(href)}">${escapeHtml(label)}</a></h2>
      <small>${escapeHtml(path)}</small>
      <p>${renderExcerpt(text, terms)}</p>
    </li>`;
}
