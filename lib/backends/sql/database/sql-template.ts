type Value = string | number | bigint | boolean;

/** The folded literal parts of each template. JavaScript passes the same array each time it evaluates a template. */
const foldedParts = new WeakMap<TemplateStringsArray, readonly string[]>();

/** Matches a comment: `--` between whitespace, and the rest of its line. Includes the whitespace before it. */
const COMMENT = /\s+-- .*/g;

/** Matches a comment whose line continues after the end of the literal part. */
const UNFINISHED_COMMENT = /\s-- .*$/;

/**
 * Folds SQL that is laid out over several lines into the single line that is sent to the server:
 *
 * 1. Comments are removed. A comment begins with `-- ` after whitespace, ends with its line, and cannot hold a value.
 * 2. Whitespace at the start and end of the template is removed.
 * 3. A line break after `(` or before `)` is removed, together with the indentation.
 * 4. Any other line break becomes one space, together with the indentation and any blank lines.
 *
 * The rules apply only to the template's literal parts. They ignore SQL quotes, so pass a string that contains `-- ` or
 * a line break as a value. Values are inserted as in a plain template, **without escaping**: use `literal` for strings.
 *
 * An empty value on its own line leaves two spaces. Append an optional clause to the previous line instead, with a
 * leading space in the value.
 */
export function sql(template: TemplateStringsArray, ...values: readonly Value[]): string {
  const parts = foldedParts.getOrInsertComputed(template, foldAll);

  let text = parts[0]!;
  for (let i = 0; i < values.length; i++) text += `${values[i]}${parts[i + 1]}`;
  return text;
}

function foldAll(template: TemplateStringsArray): readonly string[] {
  return template.map((part, i) => fold(part, { isFirst: i === 0, isLast: i === template.length - 1 }));
}

function fold(part: string, { isFirst, isLast }: { isFirst: boolean; isLast: boolean }): string {
  // The value, and the rest of the comment, would become part of the statement.
  if (!isLast && UNFINISHED_COMMENT.test(part)) throw new Error(`Expected no value in a SQL comment, got: ${part}`);

  let text = part.replace(COMMENT, '');
  // On a single line, a remaining comment would hide the rest of the statement, such as its WHERE clause.
  if (text.includes('--')) throw new Error(`Expected a SQL comment to begin with " -- ", got: ${part}`);

  if (isFirst) text = text.trimStart();
  if (isLast) text = text.trimEnd();

  return text
    .replace(/\(\n\s*/g, '(')
    .replace(/\n\s*\)/g, ')')
    .replace(/\n\s*/g, ' ');
}
