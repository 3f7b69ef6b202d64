import type { Versions } from './components';

export interface Result {
  readonly row: string;
  /** The versions that the components reported. */
  readonly versions: Versions;
  readonly passed: number;
  readonly skipped: number;
  /** Failed tests, failed installations and wrong versions. */
  readonly failures: readonly string[];
  /** The components that could not be installed, each with the reason. */
  readonly missing: readonly string[];
  /** The test files that need a missing component. */
  readonly leftOut: readonly string[];
  readonly seconds: number;
}

const duration = (seconds: number): string => `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`;

function outcomeOf({ failures, leftOut }: Result): string {
  if (failures.length > 0) return 'FAILED';
  return leftOut.length > 0 ? 'INCOMPLETE' : 'passed';
}

function tableOf(results: readonly Result[]): string[] {
  const head = ['Row', 'Result', 'Passed', 'Failed', 'Skipped', 'Duration', 'Versions'];
  const body = results.map((result) => [
    ...[result.row, outcomeOf(result), ...[result.passed, result.failures.length, result.skipped].map(String)],
    duration(result.seconds),
    Object.entries(result.versions)
      .map(([component, version]) => `${component.replace(/ \d+$/, '')} ${version}`)
      .join(', '),
  ]);
  const widths = head.slice(0, -1).map((_, i) => Math.max(...[head, ...body].map((cells) => cells[i]!.length)));
  const rule = head.map((title, i) => '-'.repeat(widths[i] ?? title.length));
  return [head, rule, ...body].map((cells) => `| ${cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(' | ')} |`);
}

/** Returns the final report. An incomplete run fails only in CI, because a developer need not have micromamba. */
export function report(results: readonly Result[], isCi: boolean): { text: string; exitCode: number } {
  const notes = results.flatMap(({ row, failures, missing, leftOut }) => [
    ...failures.map((failure) => `FAILED in ${row}: ${failure}`),
    ...(leftOut.length > 0 ? [`LEFT OUT of ${row}: ${leftOut.join(', ')}`] : []),
    ...missing.map((component) => `  needs ${component}`),
  ]);
  const outcomes = results.map(outcomeOf);
  const hasFailed = outcomes.includes('FAILED');
  const isIncomplete = outcomes.includes('INCOMPLETE');
  const incomplete = 'The run is INCOMPLETE: install micromamba to run the tests that were left out.';
  const verdict = hasFailed ? 'The run FAILED.' : isIncomplete ? incomplete : 'The run passed.';
  const total = duration(results.reduce((sum, { seconds }) => sum + seconds, 0));
  return {
    text: [...notes, '', ...tableOf(results), '', `${verdict} Duration: ${total}.`].join('\n'),
    exitCode: hasFailed || (isIncomplete && isCi) ? 1 : 0,
  };
}
