import manifest from '../../package.json';
import { libSources, parsePage, readPage } from './pages';

describe('the performance figures', () => {
  const results = readPage('bench/results.md');
  const comparison = readPage('docs/comparison.md');
  const ROUTE = 'Nest route, 32 connections';
  const FREE_KEY = 'Uncontended, sequential, 0.5 ms away';
  const FREE_KEY_ON_LOOPBACK = 'Uncontended, sequential';
  const EIGHT_PROCESSES = 'Hot key, 8 processes × 1, 1 ms critical section, 0.5 ms away';
  const MANY_CALLERS = 'Hot key, 4 processes × 25, 1 ms critical section';

  const numberIn = (cell: string): number => Number(/\d[\d,.]*/.exec(cell)![0].replaceAll(',', ''));

  /** Returns a row of the summary of bench/results.md that compares nestlock with another library. */
  function summaryOf(name: string): { own: number; other: number; ratio: number } {
    const row = results.tables[0]!.rows.find(([title, , other]) => title === name && !other!.startsWith('floor'))!;
    const own = numberIn(row[1]!);
    const other = numberIn(row[2]!);
    const hasRatio = row[3]!.endsWith('×');
    const ratio = hasRatio ? numberIn(row[3]!) : Number((own / other).toFixed(2));
    return { own, other, ratio };
  }

  /** Returns the rates of the fastest other libraries in a detailed table that starve no process. Rounded ratios can tie. */
  function fastestRivalsIn(heading: string): number[] {
    const section = results.text.slice(results.text.indexOf(`### ${heading}\n`));
    const [head, ...rows] = parsePage('x.md', section).tables[0]!.rows;
    const columnOf = (pattern: RegExp): number => head!.findIndex((title) => pattern.test(title));
    const rate = columnOf(/\/s$/);
    const starved = columnOf(/^starved$/);
    const rivals = rows.filter((cells) => !/^(nestlock|bare|floor)/.test(cells[0]!) && (cells[starved] ?? '0') === '0');

    // Uncontended cases rank the libraries by their ratios within a round, and the others by their rates.
    const rank = Math.max(rate, columnOf(/^ratio/));
    const best = Math.max(...rivals.map((cells) => numberIn(cells[rank]!)));
    const fastest = rivals.filter((cells) => numberIn(cells[rank]!) === best);
    return fastest.map((cells) => numberIn(cells[rate]!));
  }

  it('of the comparison are those of bench/results.md', () => {
    const [, ...rows] = comparison.tables.find((table) => table.rows[0]!.includes('Ratio'))!.rows;
    const figures = rows.map(([, , own, other, ratio]) => ({
      own: numberIn(own!),
      other: numberIn(other!),
      ratio: numberIn(ratio!),
    }));
    const cases = [
      ROUTE,
      FREE_KEY,
      FREE_KEY_ON_LOOPBACK,
      EIGHT_PROCESSES,
      `${EIGHT_PROCESSES}: p99 wait`,
      `${EIGHT_PROCESSES}: commands per lock`,
      MANY_CALLERS,
      `${MANY_CALLERS}: p99 wait`,
    ];
    expect(figures).toEqual(cases.map(summaryOf));
  });

  it('of the README are those of bench/results.md', () => {
    const { text } = readPage('README.md');
    const route = summaryOf(ROUTE);
    const freeKey = summaryOf(FREE_KEY);
    const hotKey = summaryOf(EIGHT_PROCESSES);
    const wait = summaryOf(`${EIGHT_PROCESSES}: p99 wait`);
    const commands = summaryOf(`${EIGHT_PROCESSES}: commands per lock`);
    const format = (rate: number): string => rate.toLocaleString('en-US');

    expect(text).toContain(`${format(route.own)} requests per second, against ${format(route.other)}.`);
    expect(text).toContain(`${format(freeKey.own)} locks per second, against ${format(freeKey.other)}.`);
    expect(text).toContain(`${format(hotKey.own)} locks per second, against ${format(hotKey.other)}.`);
    expect(text).toContain(`the p99 wait is ${wait.own.toFixed(1)} ms, against ${wait.other.toFixed(1)} ms.`);
    expect(text).toContain(`${commands.own.toFixed(2)} Redis commands, against ${commands.other.toFixed(2)}.`);
  });

  it.each([
    [FREE_KEY, FREE_KEY],
    [EIGHT_PROCESSES, EIGHT_PROCESSES],
    [MANY_CALLERS, 'Hot key, 4 processes × 25: burst, 1 ms critical section'],
    [FREE_KEY_ON_LOOPBACK, FREE_KEY_ON_LOOPBACK],
  ])('compare with the fastest library that starves no process: %s', (name, heading) => {
    expect(fastestRivalsIn(heading)).toContain(summaryOf(name).other);
  });
});

it('the newest release in the changelog is the version of the package', () => {
  expect(/^## (?!Unreleased$)(.*)/m.exec(readPage('CHANGELOG.md').text)![1]).toBe(manifest.version);
});

it('the messages on the troubleshooting page occur in the source', () => {
  const source = libSources()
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
