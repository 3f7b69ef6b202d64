import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json';
import { allPages, parsePage, readPage, root } from './pages';

it("the README's ratios are those of bench/results.md, and compare with the fastest other library", () => {
  /** For each row of the README, the heading of its case in the results. */
  const cases = [
    'Hot key, 4 processes × 25: burst',
    'Hot key, 4 processes × 25: burst, 1 ms critical section',
    'Hot key, 8 processes × 1',
    'Uncontended, sequential',
  ];
  const { text, tables } = readPage('bench/results.md');
  const measured = cases.map((heading) => {
    const [head, ...rows] = parsePage('x.md', text.slice(text.indexOf(`### ${heading}\n`))).tables[0]!.rows;
    const column = head!.findIndex((title) => title.endsWith('/s'));
    const others = rows.filter(([library]) => !/^(nestlock|bare|floor)/.test(library!));
    const fastest = Math.max(...others.map((cells) => Number(cells[column]!.replace(',', ''))));
    const [, , , ratio] = tables[0]!.rows.find(
      ([name, , other]) =>
        name === heading.replace(': burst', '') && other!.endsWith(` ${fastest.toLocaleString('en')}/s`),
    )!;
    return ratio;
  });
  const { rows } = readPage('README.md').tables.find((table) => table.rows[0]!.includes('Ratio'))!;
  expect(rows.slice(1).map(([, ratio]) => `${ratio} ×`)).toEqual(measured);
});

it('the newest release in the changelog is the version of the package', () => {
  expect(/^## (?!Unreleased$)(.*)/m.exec(readPage('CHANGELOG.md').text)![1]).toBe(manifest.version);
});

it('the manual has at most 31,000 words', () => {
  const pages = allPages().filter(({ path }) => !/^(CHANGELOG|docs\/internals\/)/.test(path));
  expect(pages.flatMap(({ text }) => text.match(/\S+/g)).length).toBeLessThanOrEqual(31_000);
});

it('the messages on the troubleshooting page occur in the source', () => {
  const source = readdirSync(join(root, 'lib'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(join(root, 'lib', name), 'utf8'))
    .join('\n')
    .replace(/['`] \+\s+['`]/g, ''); // joins strings that span several lines
  const symptoms = readPage('docs/troubleshooting.md').tables.flatMap(({ rows }) => rows.map(([cell]) => cell!));
  const messages = symptoms
    .flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map(([, code]) => code!))
    .filter((code) => code.includes(' '))
    .flatMap((message) => message.split(' … '));
  expect(messages.length).toBeGreaterThan(10);
  expect(messages.filter((message) => !source.includes(message))).toEqual([]);
});
