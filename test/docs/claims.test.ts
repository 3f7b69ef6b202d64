import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readPage, root } from './pages';

it("the README's benchmark figures and date are those of bench/results.md", () => {
  const readme = readPage('README.md');
  const results = readPage('bench/results.md').text;
  const { rows } = readme.tables.find((table) => table.rows[0]![0] === 'Locks per second')!;
  const rates = rows.slice(1).flatMap((row) => row.slice(1).filter((cell) => cell !== '–'));
  expect(rates.length).toBeGreaterThan(0);
  expect(rates.filter((rate) => !results.includes(` ${rate}/s`))).toEqual([]);
  const [, form, date] = /- Form: (\w+)\n- Date: (\S+)/.exec(results)!;
  expect(readme.text).toContain(`${form} benchmark run of ${date}`);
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
