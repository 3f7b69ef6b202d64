import { readdirSync, readFileSync } from 'node:fs';
import { dirname, extname, join, posix, sep } from 'node:path';

const ROOT = dirname(require.resolve('nestlock/package.json'));

/** The page that lists the other pages. */
export const CONTENTS = 'docs/README.md';

export const MEDIA_TYPES: Readonly<Record<string, string>> = {
  '.md': 'text/html; charset=utf-8',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.ts': 'text/plain; charset=utf-8',
};

/** The folders of the examples that the guides link to. */
const EXAMPLES = ['custom-backend', 'dispatcher', 'payments', 'snippets'].map((name) => `sample-app/${name}`);

/** The only files that are served, relative to the repository's root. */
export const FILES: ReadonlySet<string> = new Set(
  [
    ...readdirSync(ROOT).filter((name) => /^[A-Z]+\.md$/.test(name)),
    ...['bench', 'docs', ...EXAMPLES].flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
    ),
  ]
    .filter((name) => extname(name) in MEDIA_TYPES)
    .map((name) => name.replaceAll(sep, '/')),
);

export const isPage = (path: string): boolean => extname(path) === '.md';

export const urlOf = (path: string): string => `/manual/${path}`;

export const read = (path: string): Buffer => readFileSync(join(ROOT, path));

/** Returns the Markdown text of each served page, by path. */
export function readPages(): Map<string, string> {
  const paths = [...FILES].filter(isPage);
  return new Map(paths.map((path) => [path, read(path).toString()]));
}

/** Lists the served pages that are directly in a folder. */
export function pagesIn(folder: string): string[] {
  return [...FILES].filter((path) => isPage(path) && posix.dirname(path) === folder).sort();
}

/** Returns the file or folder that a link on `page` leads to, or `undefined` if the link is not a relative path. */
export function targetOf(href: string, page: string): string | undefined {
  const isRelativePath = !/^([a-z][a-z\d+.-]*:|[/#]|$)/i.test(href);
  if (!isRelativePath) return undefined;

  const path = href.replace(/[?#].*/, '');
  return posix.join(posix.dirname(page), path).replace(/\/$/, '');
}
