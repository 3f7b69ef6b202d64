import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json';
import { parsePage, readPage, root } from './pages';

it("the README's figures are those of bench/results.md, and compare with the fastest library that starves no process", () => {
  const { text, tables } = readPage('bench/results.md');
  /** Returns nestlock's rate, and its ratio to the fastest such library, from the summary. */
  function measured(heading: string): { rate: number; ratio: string } {
    const [head, ...rows] = parsePage('x.md', text.slice(text.indexOf(`### ${heading}\n`))).tables[0]!.rows;
    const columnOf = (pattern: RegExp): number => head!.findIndex((title) => pattern.test(title));
    const [rate, starved] = [columnOf(/\/s$/), columnOf(/^starved$/)];
    const others = rows.filter((cells) => !/^(nestlock|bare|floor)/.test(cells[0]!) && (cells[starved] ?? '0') === '0');
    // Uncontended cases rank the libraries by their ratios within a round, and the others by their rates.
    const valueOf = (cells: readonly string[]) => Number(cells[Math.max(rate, columnOf(/^ratio/))]!.replace(',', ''));
    const fastest = others.reduce((best, cells) => (valueOf(cells) > valueOf(best) ? cells : best))[rate];
    const [, own, , ratio] = tables[0]!.rows.find(
      ([name, , other]) => name === heading && other!.endsWith(` ${fastest}/s`),
    )!;
    return { rate: parseInt(own!.replace(',', '')), ratio: ratio!.replace(' ×', '') };
  }
  const readme = readPage('README.md');
  const { rows } = readme.tables.find((table) => table.rows[0]!.includes('Ratio'))!;
  const cases = [
    'Uncontended, sequential, 0.5 ms away',
    'Hot key, 8 processes × 1, 1 ms critical section, 0.5 ms away',
  ];
  expect(rows.slice(1).map(([, ratio]) => ratio)).toEqual(cases.map((heading) => measured(heading).ratio));
  const { rate, ratio } = measured('Uncontended, sequential');
  expect(readme.text).toContain(`a free lock takes ${(1_000 / rate).toFixed(2)} ms, and the ratio is ${ratio}.`);
});

it('the newest release in the changelog is the version of the package', () => {
  expect(/^## (?!Unreleased$)(.*)/m.exec(readPage('CHANGELOG.md').text)![1]).toBe(manifest.version);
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
