import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { nonEmpty } from '../support/non-empty';
import { type Page, allPages, libSources, parsePage, readPage, root } from './pages';

const pages = [
  ...allPages(),
  ...[
    'CONTRIBUTING.md',
    'RELEASING.md',
    'SECURITY.md',
    'bench/README.md',
    'bench/results.md',
    'demo/README.md',
    'sample-app/README.md',
    'test/README.md',
  ].map((path) => readPage(path)),
];

function faults(page: Page, others: readonly Page[]): string[] {
  return page.links
    .filter(({ target }) => !/^https?:\/\//.test(target))
    .filter(({ target }) => !leadsSomewhere(target, page, others))
    .map(({ target, where }) => `${where}: ${target}`);
}

function leadsSomewhere(target: string, page: Page, others: readonly Page[]): boolean {
  const [path = '', anchor] = target.split('#');
  const found = path === '' ? page.path : posix.join(posix.dirname(page.path), path);
  if (path !== '' && !existsSync(join(root, found))) return false;
  if (anchor === undefined) return true;
  const { anchors } = [page, ...others].find((other) => other.path === found) ?? {};
  return anchors?.has(anchor) ?? false;
}

it.each(pages.map((page) => [page.path, page] as const))('%s: every link leads to a file and a heading', (_, page) => {
  expect(faults(page, pages)).toEqual([]);
});

it('links to missing files and headings are found', () => {
  const text = '# One heading\n\n[a](b.md) [c](#one-heading) [d](#another) [e](README.md#nestlock) [f](README.md#no)\n';
  expect(faults(parsePage('x.md', text), pages)).toEqual(['x.md:3: b.md', 'x.md:3: #another', 'x.md:3: README.md#no']);
});

it('every page that a message names exists, with its heading', () => {
  const targets = libSources().flatMap((source) =>
    [...source.matchAll(/manualPage\('(.+?)'\)/g)].map(([, target]) => target!),
  );
  const index = readPage('docs/README.md');
  expect(nonEmpty(targets, 'a page in a message').filter((target) => !leadsSomewhere(target, index, pages))).toEqual(
    [],
  );
});

it('every page of docs/ can be reached from the README, and every other page from it or CONTRIBUTING.md', () => {
  const reached = new Set<string>();
  const visit = (path: string): void => {
    if (reached.has(path)) return;
    reached.add(path);
    const page = pages.find((each) => each.path === path);
    for (const { target } of page?.links ?? []) visit(posix.join(posix.dirname(path), target.split('#')[0]!));
  };
  // Exempts the pages in docs/internals/decisions/, because the documentation links to that folder instead of each page.
  const paths = pages.map(({ path }) => path).filter((path) => !path.startsWith('docs/internals/decisions/'));

  visit('README.md');
  expect(paths.filter((path) => path.startsWith('docs/') && !reached.has(path))).toEqual([]);

  // The package omits CONTRIBUTING.md, so no packed page may link to it.
  visit('CONTRIBUTING.md');
  expect(paths.filter((path) => !reached.has(path))).toEqual([]);
});

it.each(['docs', 'docs/internals'])('the index of %s links to every page', (folder) => {
  const linked = readPage(`${folder}/README.md`).links.map(({ target }) => posix.join(folder, target));
  const own = new RegExp(`^${folder}/(?!internals/|decisions/|README)`);
  const paths = nonEmpty(
    pages.map(({ path }) => path).filter((path) => own.test(path)),
    'a page',
  );
  expect(paths.filter((path) => !linked.includes(path))).toEqual([]);
});

it('every path of the repository in backticks exists', () => {
  const named = allPages().flatMap(({ codes }) =>
    codes.filter(({ code }) => /^(test|lib|bench|sample-app|demo|docs)\/\S+$/.test(code)),
  );
  expect(named.length).toBeGreaterThan(30);
  expect(named.filter(({ code }) => !existsSync(join(root, code)))).toEqual([]);
});
