const format = (digits) =>
  new Intl.NumberFormat('en-US', { maximumFractionDigits: digits, minimumFractionDigits: digits });

/** Formats a number with two decimal places if it is below 10, with one if it is below 100, and otherwise with none. */
export function number(value) {
  if (!Number.isFinite(value)) return '–';
  return format(value >= 100 ? 0 : value >= 10 ? 1 : 2).format(value);
}

/** Marks a limit as a regression guard: it was set from earlier results, so keeping it is no achievement, and gets no verdict. */
export const guard = (limit) => ({ guard: limit });

/** Returns the fields of a summary row that compare a ratio with a goal or a `guard`. @param relation - `'≥'` or `'≤'` */
export function judged(ratio, relation, goal) {
  if (!goal) return {};
  const limit = goal.guard ?? goal;
  const [text, met] = [`${relation} ${number(limit)} ×`, relation === '≥' ? ratio >= limit : ratio <= limit];
  return goal.guard ? { guard: text, hasRegressed: !met } : { goal: text, met };
}

/** Builds the summary table, with one row for each comparison. */
export function rowsTable(rows) {
  return {
    head: ['case', 'nestlock', 'compared with', 'result', 'guard', 'goal', 'verdict'],
    body: rows.map(({ title, nestlock = '–', against = '–', result, guard = '–', goal = '–', met }) => [
      ...[title, nestlock, against, result, guard, goal],
      met === undefined ? '–' : met ? 'met' : 'MISSED',
    ]),
  };
}

export function asText({ head, body }) {
  const widths = widthsOf([head, ...body]);
  const line = (cells) => cells.map((cell, i) => pad(cell, widths[i], i)).join('   ');
  return [line(head), widths.map((width) => '-'.repeat(width)).join('   '), ...body.map(line)].join('\n');
}

export function asMarkdown({ head, body }) {
  const widths = widthsOf([head, ...body]);
  const line = (cells) => `| ${cells.map((cell, i) => pad(cell, widths[i], i)).join(' | ')} |`;
  const rule = `| ${widths.map((width, i) => (i === 0 ? '-'.repeat(width) : `${'-'.repeat(width - 1)}:`)).join(' | ')} |`;
  return [line(head), rule, ...body.map(line)].join('\n');
}

const widthsOf = (lines) => lines[0].map((_, i) => Math.max(3, ...lines.map((cells) => cells[i].length)));

/** Pads a table cell: left-aligns the text in the first column, and right-aligns the numbers in the other columns. */
const pad = (cell, width, column) => (column === 0 ? cell.padEnd(width) : cell.padStart(width));

const HEADER =
  '# Results\n\nWritten by `npm run bench`. [README.md](README.md) describes the cases and the method. Only goals get a verdict.\n' +
  'A [regression guard](README.md#regression-guards) is a limit below an earlier result.';

/** Returns the text of results.md with the section `title` replaced. `titles` lists all sections, in their order. */
export function withSection(report, { titles, title, facts, rows, tables }) {
  const section = paragraphs([`## ${title}`, ...summaryOf(facts, rows), ...tables.flatMap(withHeading)]);
  const previous = report.split(/^(?=## )/m);
  const textOf = (each) => (each === title ? section : previous.find((text) => text.startsWith(`## ${each}\n`)));
  return paragraphs([HEADER, ...titles.flatMap((each) => textOf(each) ?? [])]);
}

const summaryOf = (facts, rows) => [
  facts.map(([name, value]) => `- ${name}: ${value}`).join('\n'),
  asMarkdown(rowsTable(rows)),
];

const withHeading = (table) => [`### ${table.title}`, ...(table.note ? [table.note] : []), asMarkdown(table)];

const paragraphs = (texts) => `${texts.map((text) => text.trimEnd()).join('\n\n')}\n`;
