import { plainText, type Token } from './markdown';

/** A heading and the text up to the next heading. Text before the first heading has level 0 and no anchor. */
export interface PageSection {
  readonly level: number;
  readonly heading: string;
  readonly anchor: string;
  readonly text: string;
  /** The names of the options that the section defines. */
  readonly options: readonly string[];
}

/** Matches the name of an option, but not a class, a call or a quoted message. */
const OPTION_NAME = /^[a-z]\w*$/;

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
  if (open?.type !== 'heading_open') {
    return { level: 0, heading: '', anchor: '', text: textOf(tokens), options: optionsIn(tokens) };
  }

  return {
    level: Number(open.tag.slice(1)),
    heading: textOf([heading!]),
    anchor: String(open.attrGet('id')),
    text: textOf(body),
    options: optionsIn(body),
  };
}

/** Returns the text of paragraphs, tables and code blocks as one line. */
function textOf(tokens: readonly Token[]): string {
  const parts = tokens.map(({ type, content, children }) => (type === 'fence' ? content : plainText(children ?? [])));
  return parts.join(' ').replace(/\s+/g, ' ').trim();
}

/** Finds the names in code font with which a table row or a list item begins, as in a list of options. */
function optionsIn(tokens: readonly Token[]): string[] {
  return tokens.flatMap(({ children }, index) => {
    const container = tokens[index - 2]?.type;
    const beginsEntry = container === 'tr_open' || container === 'list_item_open';
    if (!beginsEntry) return [];

    const first = children?.find(({ content }) => content !== '');
    const isOption = first?.type === 'code_inline' && OPTION_NAME.test(first.content);
    return isOption ? [first.content] : [];
  });
}
