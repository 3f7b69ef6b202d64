import MarkdownIt from 'markdown-it';
import anchor from 'markdown-it-anchor';
import githubAlerts from 'markdown-it-github-alerts';
import { headingAnchors } from '../anchors';
import { FILES, pagesIn, targetOf } from './files';

export type Token = anchor.Token;

// An `import` would load the types of highlight.js, which add the browser's globals to the whole repository.
// eslint-disable-next-line @typescript-eslint/no-require-imports
const highlight = require('markdown-it-highlightjs') as (markdown: object, options: object) => void;

/** The languages of code blocks for which highlight.js has no grammar. It would log an error for each such block. */
const PLAIN_LANGUAGES = ['conf', 'redis'];

const markdown = new MarkdownIt({ html: true })
  .use(githubAlerts)
  .use(headingAnchors, { permalink: anchor.permalink.headerLink() })
  .use(highlight, { auto: false, registerAliases: { plaintext: PLAIN_LANGUAGES } });

export const { escapeHtml } = markdown.utils;

export const parse = (text: string): Token[] => markdown.parse(text, {});

/** Returns the text of inline tokens, without markup. */
export function plainText(tokens: readonly Token[]): string {
  return tokens
    .filter(({ type }) => ['text', 'code_inline', 'softbreak'].includes(type))
    .map(({ type, content }) => (type === 'softbreak' ? ' ' : content))
    .join('');
}

/** Returns the text of the first heading, or the page's path if there is no heading. */
export function titleOf(page: string, tokens: readonly Token[]): string {
  const index = tokens.findIndex(({ type }) => type === 'heading_open');
  return index === -1 ? page : plainText(tokens[index + 1]!.children ?? []);
}

/** Renders the tokens of a page as HTML. */
export function render(page: string, tokens: Token[]): string {
  for (const { children } of tokens) replaceUnservedLinks(children ?? [], page);
  return markdown.renderer.render(tokens, markdown.options, {});
}

/** Replaces each link to a file that is not served, such as a source file, with the link's text and the file's path. */
function replaceUnservedLinks(tokens: readonly Token[], page: string): void {
  for (const [index, open] of tokens.entries()) {
    if (open.type !== 'link_open') continue;

    const target = targetOf(String(open.attrGet('href')), page);
    if (target === undefined) continue;

    const isServed = FILES.has(target) || pagesIn(target).length > 0;
    if (isServed) continue;

    const link = linkAt(tokens, index);
    const namesPath = plainText(link).includes(target);
    replaceWithHtml(open, '');
    replaceWithHtml(link.at(-1)!, namesPath ? '' : ` (<code>${escapeHtml(target)}</code>)`);
  }
}

/** Returns the tokens of the link that opens at `index`, including its opening and closing tokens. */
export function linkAt(tokens: readonly Token[], index: number): Token[] {
  const rest = tokens.slice(index);
  const close = rest.findIndex(({ type }) => type === 'link_close');
  return rest.slice(0, close + 1);
}

function replaceWithHtml(token: Token, html: string): void {
  token.type = 'html_inline';
  token.content = html;
}
