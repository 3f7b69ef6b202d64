import { CONTENTS, FILES, targetOf, urlOf } from './files';
import { escapeHtml, linkAt, parse, plainText, type Token } from './markdown';

interface Link {
  readonly label: string;
  readonly path: string;
  /** The link's `#anchor`, or an empty string. */
  readonly hash: string;
}

interface Entry extends Link {
  /** The whole list item: the label and any description. */
  readonly text: string;
}

interface Section {
  readonly title: string;
  readonly entries: Entry[];
}

/** Finds the `##` sections of the contents, with their list items that begin with a link to a served page. */
export function sectionsOf(contents: string): Section[] {
  const tokens = parse(contents);
  const sections: Section[] = [];

  for (const [index, { children }] of tokens.entries()) {
    if (!children) continue;

    const isSectionHeading = tokens[index - 1]?.tag === 'h2';
    if (isSectionHeading) sections.push({ title: plainText(children), entries: [] });

    const beginsListItem = tokens[index - 2]?.type === 'list_item_open';
    const entry = beginsListItem ? entryOf(children) : undefined;
    if (entry) sections.at(-1)?.entries.push(entry);
  }

  return sections.filter(({ entries }) => entries.length > 0);
}

function entryOf(tokens: readonly Token[]): Entry | undefined {
  const start = tokens.findIndex(({ type }) => type === 'link_open');
  const beginsWithLink = start !== -1 && plainText(tokens.slice(0, start)) === '';
  if (!beginsWithLink) return undefined;

  const href = String(tokens[start]!.attrGet('href'));
  const path = targetOf(href, CONTENTS);
  if (path === undefined || !FILES.has(path)) return undefined;

  const hash = /#.*/.exec(href)?.[0] ?? '';
  return { label: plainText(linkAt(tokens, start)), path, hash, text: plainText(tokens) };
}

/** Renders the navigation. Only the section of the current page is expanded, so that its link is visible without scrolling. */
export function renderNavigation(sections: readonly Section[], current: string): string {
  const expanded = sections.find(({ entries }) => entries.some((entry) => isCurrent(entry, current))) ?? sections[0];

  const renderSection = (section: Section): string => `
    <details${section === expanded ? ' open' : ''}>
      <summary>${escapeHtml(section.title)}</summary>
      <ul>${section.entries.map((entry) => `<li>${renderLink(entry, current)}</li>`).join('')}</ul>
    </details>`;

  return renderLink({ label: 'Contents', path: CONTENTS, hash: '' }, current) + sections.map(renderSection).join('');
}

const isCurrent = ({ path, hash }: Link, current: string): boolean => path === current && hash === '';

function renderLink(entry: Link, current: string): string {
  const href = escapeHtml(urlOf(entry.path) + entry.hash);
  const mark = isCurrent(entry, current) ? ' aria-current="page"' : '';
  return `<a href="${href}"${mark}>${escapeHtml(entry.label)}</a>`;
}
