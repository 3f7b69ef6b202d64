import type { Component, Versions } from './components';
import type { Row, Suite } from './rows';

const FILES = '--files=';

/**
 * Returns the rows that the arguments name, or all rows. `--files=TEXT` keeps only the test files whose name contains the text.
 *
 * @throws Error if an argument is unknown, or if a text matches no test file
 */
export function selectRows(rows: readonly Row[], args: readonly string[]): Row[] {
  const texts = args.filter((arg) => arg.startsWith(FILES)).map((arg) => arg.slice(FILES.length));
  const names = args.filter((arg) => !arg.startsWith(FILES));
  const known = rows.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`Expected a row (${known.join(', ')}) or ${FILES}TEXT, got "${unknown}".`);

  const isWanted = (file: string): boolean => texts.length === 0 || texts.some((text) => file.includes(text));
  const narrowed = (suites: readonly Suite[]): Suite[] =>
    suites.map((suite) => ({ ...suite, files: suite.files.filter(isWanted) })).filter(({ files }) => files.length > 0);
  const selected = rows
    .filter(({ name }) => names.length === 0 || names.includes(name))
    .map((row) => ({ ...row, suites: narrowed(row.suites) }))
    .filter(({ suites }) => suites.length > 0);

  const selectedFiles = selected.flatMap(({ suites }) => suites.flatMap(({ files }) => files));
  const unmatched = texts.find((text) => !selectedFiles.some((file) => file.includes(text)));
  if (unmatched !== undefined) throw new Error(`Expected ${FILES} to match a test file, got "${unmatched}".`);
  return selected;
}

export function componentsOf(suites: readonly Suite[]): Component[] {
  return [...new Set(['Node.js' as const, ...suites.flatMap(({ uses }) => uses)])];
}

/** Returns the test files that can run without the missing components, and the files that cannot. */
export function splitSuites(
  suites: readonly Suite[],
  missing: readonly Component[],
): { runnable: Suite[]; leftOut: string[] } {
  const runnable = suites.filter((suite) => !componentsOf([suite]).some((component) => missing.includes(component)));
  return { runnable, leftOut: suites.filter((suite) => !runnable.includes(suite)).flatMap(({ files }) => files) };
}

/** Returns a message for each component whose reported version differs from the installed version. */
export function versionMismatches(components: readonly Component[], installed: Versions, reported: Versions): string[] {
  return components.flatMap((component) => {
    const [expected, found] = [installed[component], reported[component]];
    if (found === undefined) return [`Expected ${component} to run, but the tests would use another product.`];
    return expected === undefined || expected === found ? [] : [`Expected ${component} ${expected}, got ${found}.`];
  });
}
