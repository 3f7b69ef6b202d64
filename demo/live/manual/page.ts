import { posix } from 'node:path';
import { CONTENTS, pagesIn, read, urlOf } from './files';
import { escapeHtml, parse, render, titleOf } from './markdown';
import { renderNavigation, sectionsOf } from './navigation';

/** Renders the Markdown text of a page as an HTML document. */
export function renderPage(path: string, text: string): string {
  const tokens = parse(text);
  return layout(path, titleOf(path, tokens), render(path, tokens));
}

/** Renders a list of the pages in a folder, as an HTML document. */
export function renderFolder(folder: string): string {
  const items = pagesIn(folder).map((path) => {
    const title = titleOf(path, parse(read(path).toString()));
    return `<li><a href="${escapeHtml(urlOf(path))}">${escapeHtml(title)}</a></li>`;
  });

  const title = posix.basename(folder).replace(/^./, (letter) => letter.toUpperCase());
  return layout(folder, title, `<h1>${escapeHtml(title)}</h1><ul>${items.join('')}</ul>`);
}

function layout(path: string, title: string, content: string): string {
  const navigation = renderNavigation(sectionsOf(read(CONTENTS).toString()), path);

  // The navigation appears twice, because CSS cannot open a <details> element in every browser. The width decides which one is shown.
  return `<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width">
  <title>${escapeHtml(title)} · nestlock manual</title>
  <link rel="icon" href="data:,">
  <link rel="stylesheet" href="${urlOf('style.css')}">
</head>
<body>
  <header>
    <a class="brand" href="${urlOf(CONTENTS)}">nestlock <span>manual</span></a>
    <a href="/">Live demo</a>
  </header>
  <details class="menu">
    <summary>Menu</summary>
    <nav aria-label="Manual">${navigation}</nav>
  </details>
  <nav class="sidebar" aria-label="Manual">${navigation}</nav>
  <main>${content}</main>
</body>
</html>
`;
}
