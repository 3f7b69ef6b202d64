// Runs Jest, lists the failures after its output, and counts the results.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { node, root, tool } from './run.mjs';
import { reportDurations, startMeasuring } from './test-durations.mjs';

/** The shortest pause of the machine that is reported, in ms. A busy machine delays this idle process by much less. */
const PAUSE = 5_000;

/** Returns the numbers of passed, failed and skipped tests. */
export async function runJest(jestArgs) {
  const pauses = recordPauses();
  const run = await runOnce(jestArgs);
  return summarise([run], pauses);
}

/** Runs Jest once for each phase, and prints where the time went. Returns the same numbers as `runJest`, for all phases together. */
export async function runJestInPhases(phases, jestArgs) {
  const pauses = recordPauses();
  const runs = [];
  const durations = [];
  const hasOwnWorkers = jestArgs.some((arg) => /^(--maxWorkers|--runInBand|-i$|-w)/.test(arg));
  for (const { name, pattern, maxWorkers } of phases) {
    const workers = hasOwnWorkers ? [] : [`--maxWorkers=${maxWorkers}`];
    const stopMeasuring = startMeasuring();
    runs.push(await runOnce([pattern, ...workers, ...jestArgs]));
    durations.push({ name, ...stopMeasuring() });
  }

  const files = runs.flatMap(({ results }) => results?.testResults ?? []);
  reportDurations(durations, files);
  return summarise(runs, pauses);
}

/** Runs Jest, and returns its exit code and its results. The results are `undefined` if Jest has written none. */
async function runOnce(jestArgs) {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-test-'));
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
  const outputFile = join(folder, 'results.json');
  const exitCode = await node(tool('jest/bin/jest.js'), '--json', `--outputFile=${outputFile}`, ...jestArgs);
  try {
    return { jestArgs, exitCode, results: JSON.parse(readFileSync(outputFile, 'utf8')) };
  } catch {
    return { jestArgs, exitCode, results: undefined };
  }
}

/** Lists the failures of the runs, and adds up their numbers of tests. */
function summarise(runs, pauses) {
  const total = { passed: 0, failed: 0, skipped: 0 };
  for (const run of runs) {
    if (run.results) listFailures(run.results, pauses);
    const { passed, failed, skipped } = countTests(run);
    total.passed += passed;
    total.failed += failed;
    total.skipped += skipped;
  }
  return total;
}

function countTests({ jestArgs, exitCode, results }) {
  if (!results) {
    console.error(`jest ended with exit code ${exitCode} and without results. This counts as one failed test.`);
    return { passed: 0, failed: 1, skipped: 0 };
  }

  const failed = results.numFailedTests + results.numRuntimeErrorTestSuites + countUnmatched(jestArgs, results);
  return {
    passed: results.numPassedTests,
    // Jest can also fail without a failed test, for example in a global teardown, or because a phase has no test file.
    failed: failed === 0 && exitCode !== 0 ? 1 : failed,
    skipped: results.numPendingTests + results.numTodoTests,
  };
}

/** Returns a list that collects the pauses of the machine, such as a suspend or a VM migration. Only the wall clock includes them all. */
function recordPauses() {
  const pauses = [];
  let start = Date.now();
  setInterval(() => {
    const end = Date.now();
    if (end - start >= PAUSE) pauses.push({ start, end });
    start = end;
  }, 250).unref();
  return pauses;
}

/** Reports and counts the path patterns that matched no test file. Jest ignores such a pattern if another pattern matches. */
function countUnmatched(jestArgs, { testResults }) {
  const files = testResults.map(({ name }) => name.replaceAll('\\', '/'));
  const unmatched = jestArgs.filter(
    (arg) => arg.startsWith('test/') && !files.some((file) => new RegExp(arg, 'i').test(file)),
  );
  for (const pattern of unmatched)
    console.log(`FAILED: Expected "${pattern}" to match a test file, but it matched none.`);
  return unmatched.length;
}

/** Prints a short summary of each failure at the end, after jest's full output. */
function listFailures({ testResults }, pauses) {
  for (const { name, message, status, startTime, endTime, assertionResults } of testResults) {
    const file = relative(root, name);
    const failures = assertionResults.filter(({ status }) => status === 'failed');
    if (failures.length === 0 && message) console.log(`\nFAILED ${file}\n${beginningOf(message)}`);
    for (const { fullName, failureMessages } of failures) {
      console.log(`\nFAILED ${file}: ${fullName}\n${beginningOf(failureMessages[0] ?? '')}`);
    }
    const pause = status === 'failed' && pauses.find(({ start, end }) => start < endTime && startTime < end);
    if (!pause) continue;
    const seconds = Math.round((pause.end - pause.start) / 1_000);
    console.log(`\nThe machine paused for ${seconds} s while ${file} ran. Locks can expire during a pause.`);
  }
  console.log();
}

/** Returns the first lines of a failure message, without colours and without the stack frames of libraries. */
function beginningOf(message) {
  const lines = stripVTControlCharacters(message).split('\n');
  const useful = lines.filter((line) => line.trim() !== '' && !/^\s+at .*(node_modules|node:)/.test(line));
  return useful
    .slice(0, 8)
    .map((line) => `  ${line.slice(0, 200)}`)
    .join('\n');
}
