import { plainText, type Token } from './markdown';

/** A heading and the text up to the next heading. Text before the first heading has level 0 and no anchor. */
export interface PageSection {
  readonly level: number;
  readonly heading: string;
  readonly anchor: string;
  readonly text: string;
}

/** Splits the tokens of a page at each heading. */
export function splitIntoSections(tokens: readonly Token[]): PageSection[] {
  const groups: Token[][] = [];

  for (const token of tokens) {
    const beginsSection = token.type === 'heading_open' || groups.length === 0;
    if (beginsSection) groups.push([]);
    groups.at(-1)!.push(token);
  }

  return groups.map(toSection);
}

function toSection(tokens: readonly Token[]): PageSection {
  const [open, heading, ...body] = tokens;
  if (open?.type !== 'heading_open') return { level: 0, heading: '', anchor: '', text: textOf(tokens) };

  return {
    level: Number(open.tag.slice(1)),
    heading: textOf([heading!]),
    anchor: String(open.attrGet('id')),
    text: textOf(body),
  };
}

/** Returns the text of paragraphs, tables and code blocks as one line. */
function textOf(tokens: readonly Token[]): string {
  const parts = tokens.map(({ type, content, children }) => (type === 'fence' ? content : plainText(children ?? [])));
  return parts.join(' ').replace(/\s+/g, ' ').trim();
}
