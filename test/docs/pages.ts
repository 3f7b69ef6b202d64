import { readdirSync, readFileSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import MarkdownIt from 'markdown-it';
import { headingAnchors } from '../../demo/live/anchors';

export const root = join(__dirname, '../..');

/** A code block of a Markdown page. */
export interface Block {
  readonly page: string;
  readonly lang: string;
  readonly text: string;
  /** The line on which the code starts, counted from 1. */
  readonly line: number;
  /** The markers in the HTML comment before the block: `<!-- context: shop -->` gives `['context', 'shop']`. */
  readonly notes: ReadonlyMap<string, string>;
  /** `path:line`, for messages. */
  readonly where: string;
}

/** A Markdown table. The first row contains the column headings. */
export interface Table {
  readonly rows: readonly (readonly string[])[];
  readonly notes: ReadonlyMap<string, string>;
  readonly where: string;
}

export interface Page {
  /** Relative to the repository root, with forward slashes. */
  readonly path: string;
  readonly text: string;
  readonly blocks: readonly Block[];
  readonly tables: readonly Table[];
  readonly links: readonly { readonly target: string; readonly where: string }[];
  /** The heading anchors that a link can use after `#`. */
  readonly anchors: ReadonlySet<string>;
  /** The inline code spans. */
  readonly codes: readonly { readonly code: string; readonly where: string }[];
}

const markdown = new MarkdownIt({ html: true }).use(headingAnchors);

/** Reads all user documentation: the README, the changelog and docs/. */
export function allPages(): Page[] {
  const docs = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => `docs/${name.split(sep).join('/')}`);
  return ['README.md', 'CHANGELOG.md', ...docs.sort()].map((path) => readPage(path));
}

/** Reads the source files of lib/. */
export function libSources(): string[] {
  return readdirSync(join(root, 'lib'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(join(root, 'lib', name), 'utf8'));
}

export function readPage(path: string): Page {
  return parsePage(relative(root, join(root, path)).split(sep).join('/'), readFileSync(join(root, path), 'utf8'));
}

/** Returns the only TypeScript block of a page that contains `text`. */
export function blockWith(path: string, text: string): Block {
  const found = readPage(path).blocks.filter((block) => block.lang === 'ts' && block.text.includes(text));
  if (found.length !== 1) throw new Error(`Expected one block of ${path} to have ${text}, got ${found.length}`);
  return found[0]!;
}

/** Returns the only inline code of a page that contains `text`. */
export function codeWith(path: string, text: string): string {
  const found = readPage(path).codes.filter(({ code }) => code.includes(text));
  if (found.length !== 1) throw new Error(`Expected one inline code of ${path} to have ${text}, got ${found.length}`);
  return found[0]!.code;
}

/** Returns the only TypeScript block of a guide that contains `text`. */
export const example = (guide: string, text: string): Block => blockWith(`docs/guide/${guide}.md`, text);

/** Reads a file of an example in sample-app/ as a code block, which names its place in a reader's project. */
export function exampleFile(folder: string, name: string): Block {
  const page = `sample-app/${folder}`;
  const path = `${page}/${name}`;
  const source = readFileSync(join(root, path), 'utf8');
  const text = `// src/${name}\n${source}`;
  return { page, lang: 'ts', text, line: 0, notes: new Map(), where: path };
}

/** Reads all files of an example in sample-app/. */
export function exampleFiles(folder: string): Block[] {
  const names = readdirSync(join(root, 'sample-app', folder));
  return names.map((name) => exampleFile(folder, name));
}

/** Returns the only block of a page that follows a marker such as `<!-- run: quick start -->`. */
export function blockToRun(path: string, marker: string): Block {
  const found = readPage(path).blocks.filter(({ notes }) => notes.get('run') === marker);
  if (found.length !== 1)
    throw new Error(`Expected one block of ${path} after <!-- run: ${marker} -->, got ${found.length}`);
  return found[0]!;
}

export function parsePage(path: string, text: string): Page {
  const blocks: Block[] = [];
  const tables: { rows: string[][]; notes: ReadonlyMap<string, string>; where: string }[] = [];
  const links: Page['links'][number][] = [];
  const codes: Page['codes'][number][] = [];
  const anchors = new Set<string>();
  let notes: ReadonlyMap<string, string> = new Map();
  let line = 0;
  const tokens = markdown.parse(text, {});
  for (const [i, token] of tokens.entries()) {
    line = (token.map?.[0] ?? line - 1) + 1;
    const where = `${path}:${line}`;
    if (token.type === 'fence' || token.type === 'code_block') {
      // `lang` is empty for indented code blocks and for fenced blocks that name no language.
      blocks.push({ page: path, lang: token.info.trim(), text: token.content, line: line + 1, notes, where });
    } else if (token.type === 'heading_open') {
      anchors.add(String(token.attrGet('id')));
    } else if (token.type === 'table_open') {
      tables.push({ rows: [], notes, where });
    } else if (token.type === 'tr_open') {
      tables.at(-1)!.rows.push([]);
    } else if (token.type === 'inline') {
      if (/^t[hd]_open$/.test(tokens[i - 1]!.type)) tables.at(-1)!.rows.at(-1)!.push(token.content);
      for (const child of token.children ?? []) {
        const target = child.attrGet('href') ?? child.attrGet('src');
        if (target !== null) links.push({ target: String(target), where });
        if (child.type === 'code_inline') codes.push({ code: child.content, where });
      }
    }
    if (token.type === 'html_block') notes = notesOf(token.content);
    else if (token.level === 0) notes = new Map();
  }
  return { path, text, blocks, tables, links, anchors, codes };
}

function notesOf(html: string): Map<string, string> {
  return new Map([...html.matchAll(/<!--\s*([\w-]+):\s*(.*?)\s*-->/g)].map(([, name, value]) => [name!, value!]));
}
