import { posix } from 'node:path';
import { CONTENTS, pagesIn, read, urlOf } from './files';
import { layout } from './layout';
import { escapeHtml, parse, render, titleOf } from './markdown';
import { renderOutline } from './outline';
import { markWideTables } from './tables';

/** Renders the Markdown text of a page as an HTML document. */
export function renderPage(path: string, text: string): string {
  const tokens = parse(text);
  markWideTables(tokens);

  const title = titleOf(path, tokens);
  const outline = renderOutline(tokens);
  const content = render(path, tokens);
  return layout({ path, title, content, outline });
}

/** Renders a list of the pages in a folder, as an HTML document. */
export function renderFolder(folder: string): string {
  const items = pagesIn(folder).map((path) => {
    const title = titleOf(path, parse(read(path).toString()));
    return `<li><a href="${escapeHtml(urlOf(path))}">${escapeHtml(title)}</a></li>`;
  });

  const title = posix.basename(folder).replace(/^./, (letter) => letter.toUpperCase());
  const content = `<h1>${escapeHtml(title)}</h1><ul>${items.join('')}</ul>`;
  return layout({ path: folder, title, content });
}

/** Renders the HTML document for a path that is not served. */
export function renderNotFound(path: string): string {
  const title = 'Page not found';
  const content = `
    <h1>${title}</h1>
    <p>There is no page <code>${escapeHtml(path)}</code>.</p>
    <p>Use the search, or open <a href="${urlOf(CONTENTS)}">the manual</a> or <a href="/">the live demo</a>.</p>`;
  return layout({ path, title, content });
}
