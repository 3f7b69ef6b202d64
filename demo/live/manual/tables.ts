import { plainText, type Token } from './markdown';

/** The approximate number of characters that fit in a table row on a phone. */
const PHONE_ROW_LENGTH = 36;

/** The width of a cell's padding, in characters. */
const CELL_PADDING = 3;

/** Marks the tables that are too wide for a phone, where the style sheet shows each row as a card with labelled cells. */
export function markWideTables(tokens: readonly Token[]): void {
  for (const [start, token] of tokens.entries()) {
    if (token.type !== 'table_open') continue;

    const rest = tokens.slice(start);
    const end = rest.findIndex(({ type }) => type === 'table_close');
    const columns = columnsOf(rest.slice(0, end));
    if (!isWide(columns)) continue;

    token.attrSet('class', 'stacked');
    for (const [heading, ...cells] of columns) {
      for (const cell of cells) cell.token.attrSet('data-label', heading!.text);
    }
  }
}

interface Cell {
  readonly token: Token;
  readonly text: string;
}

/** Returns the cells of each column, beginning with the column's heading. */
function columnsOf(table: readonly Token[]): Cell[][] {
  const columns: Cell[][] = [];
  let position = 0;

  for (const [index, token] of table.entries()) {
    if (token.type === 'tr_open') position = 0;
    if (token.type === 'th_open') columns.push([]);

    const opensCell = token.type === 'th_open' || token.type === 'td_open';
    if (!opensCell) continue;

    const text = plainText(table[index + 1]!.children ?? []);
    columns[position]!.push({ token, text });
    position += 1;
  }

  return columns;
}

function isWide(columns: readonly Cell[][]): boolean {
  const widths = columns.map((cells) => Math.max(...cells.map(({ text }) => text.length)));
  const rowLength = widths.reduce((sum, width) => sum + width + CELL_PADDING, 0);
  return rowLength > PHONE_ROW_LENGTH;
}
