import { CONTENTS, read, urlOf } from './files';
import { escapeHtml } from './markdown';
import { renderNavigation, sectionsOf } from './navigation';

/** Allows the styles and pictures of a page, and no script. */
export const CONTENT_SECURITY_POLICY = "default-src 'none'; style-src 'self' 'unsafe-inline'; img-src 'self' data:";

interface PageParts {
  readonly path: string;
  readonly title: string;
  /** The HTML of the page's body. */
  readonly content: string;
  /** The HTML of the list for "On this page". */
  readonly outline?: string;
  /** The text in the search field. */
  readonly query?: string;
}

/** Renders an HTML document with the header and the navigation around the content. */
export function layout({ path, title, content, outline = '', query = '' }: PageParts): string {
  const navigation = renderNavigation(sectionsOf(read(CONTENTS).toString()), path);

  const outlineMenu = `<details class="outline-menu"><summary>On this page</summary><nav aria-label="On this page">${outline}</nav></details>`;
  const outlineSidebar = `<nav class="outline" aria-label="On this page"><strong>On this page</strong>${outline}</nav>`;
  const hasOutline = outline !== '';

  // Each navigation appears twice, because CSS cannot open a <details> element in every browser. The width decides which one is shown.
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
    <form role="search" action="${urlOf('search')}">
      <input type="search" name="q" value="${escapeHtml(query)}" aria-label="Search the manual" placeholder="Search the manual">
      <button>Search</button>
    </form>
    <a href="/">Live demo</a>
  </header>
  <details class="menu">
    <summary>Menu</summary>
    <nav aria-label="Manual">${navigation}</nav>
  </details>
  <nav class="sidebar" aria-label="Manual">${navigation}</nav>
  <main>${hasOutline ? outlineMenu : ''}${content}</main>
  ${hasOutline ? outlineSidebar : ''}
</body>
</html>
`;
}
