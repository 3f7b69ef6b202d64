import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json';
import { allPages, parsePage, readPage, root } from './pages';

it("the README's ratios are those of bench/results.md, and compare with the fastest other library", () => {
  /** For each ratio in the README, the heading of its case in the results. */
  const cases = [
    'Uncontended, sequential, 0.5 ms away',
    'Uncontended, sequential',
    'Hot key, 8 processes × 1, 1 ms critical section, 0.5 ms away',
    'Hot key, 8 processes × 1',
    'Hot key, 4 processes × 25: burst',
    'Hot key, 4 processes × 25: burst, 1 ms critical section',
  ];
  const { text, tables } = readPage('bench/results.md');
  const measured = cases.map((heading) => {
    const [head, ...rows] = parsePage('x.md', text.slice(text.indexOf(`### ${heading}\n`))).tables[0]!.rows;
    const column = head!.findIndex((title) => title.endsWith('/s'));
    const others = rows.filter(([library]) => !/^(nestlock|bare|floor)/.test(library!));
    // Uncontended cases rank the libraries by their ratios within a round, and the others by their rates.
    const rank = Math.max(
      column,
      head!.findIndex((title) => title.startsWith('ratio')),
    );
    const valueOf = (cells: readonly string[]): number => Number(cells[rank]!.replace(',', ''));
    const fastest = others.reduce((best, cells) => (valueOf(cells) > valueOf(best) ? cells : best))[column];
    const [, , , ratio] = tables[0]!.rows.find(
      ([name, , other]) => name === heading.replace(': burst', '') && other!.endsWith(` ${fastest}/s`),
    )!;
    return ratio;
  });
  const readme = readPage('README.md');
  const { rows } = readme.tables.find((table) => table.rows[0]!.includes('Loopback'))!;
  const ratios = rows.slice(1).flatMap((cells) => cells.slice(1));
  expect(ratios.filter((ratio) => ratio !== '–').map((ratio) => `${ratio} ×`)).toEqual(measured);
  const waits = tables[0]!.rows.filter(([name]) => name!.endsWith(': max wait')).map(([, ...cells]) => cells);
  expect(readme.text.slice(readme.text.indexOf('longest wait')).match(/[\d.]+ ms/g)).toEqual([
    ...waits.map(([, other]) => /[\d,.]+ ms/.exec(other!)![0]),
    ...waits.map(([own]) => own),
  ]);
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
