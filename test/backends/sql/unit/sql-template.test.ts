import { sql } from '../../../../lib/backends/sql/database/sql-template';

test('joins lines with one space, and trims the statement', () => {
  const statement = sql`
    SELECT ${'a'}
      FROM t

    WHERE b = ${1}
  `;
  expect(statement).toBe('SELECT a FROM t WHERE b = 1');
});

test('adds no space inside parentheses', () => {
  const statement = sql`
    SELECT greatest( -- a comment after the parenthesis
      ${1},
      ${2} -- and one before it
    )
    FROM t
  `;
  expect(statement).toBe('SELECT greatest(1, 2) FROM t');
});

test('removes comments, but keeps operators and block comments', () => {
  const statement = sql`
    -- the first line
    SELECT /* marker */ a - -1, b->>0 -- after SQL (with parentheses)
    -- a line of its own
    -- and another
    FROM ${'t'} -- after a value
  `;
  expect(statement).toBe('SELECT /* marker */ a - -1, b->>0 FROM t');
});

test('never changes a value', () => {
  const value = ' (\n  a -- b\n) $& ';
  expect(sql`${value}`).toBe(value);
  expect(sql`SELECT '${value}'`).toBe(`SELECT '${value}'`);
});

test('converts values and escape sequences as a plain template does', () => {
  expect(sql`${1}${2} ${2n ** 64n} \`key\`${''}`).toBe('12 18446744073709551616 `key`');
});

test('inserts the current values each time a template is evaluated', () => {
  const select = (column: string): string => sql`SELECT ${column}`;
  expect([select('a'), select('b')]).toEqual(['SELECT a', 'SELECT b']);
});

test('throws for a value in a comment', () => {
  expect(() => sql`SELECT 1 -- at most ${2} rows`).toThrow('Expected no value in a SQL comment');
});

test('throws for a comment that it cannot remove, which would hide the rest of the statement', () => {
  const update = (): string => sql`
    UPDATE locks SET holder = NULL
    --
    WHERE key = $1
  `;
  expect(update).toThrow('Expected a SQL comment to begin with " -- "');
});
