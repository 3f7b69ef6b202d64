import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { copyWorkingTree } from '../../package/working-tree';
import type { Mutant } from './mutant';
import { mutated } from './mutants';

const exec = promisify(execFile);
const ROOT = join(__dirname, '../../..');
const JEST = join(ROOT, 'node_modules/jest/bin/jest.js');

/** The test timeout, in ms. Slightly longer than the timeout of `until`. */
const TIMEOUT = 130_000;

/** Matches the test files that run the built or packed library, which does not contain the mutation. */
const BUILT = /^package\/|\/packed\.test|^sample\/(demo|browser|copy|loading)\./;

/** Matches the test files that apply mutants themselves, and so fail if a mutation has changed the text to replace. */
const MUTATING = /^tools\/mutants\/|^simulation\/regressions\./;

/** A message of reporter.cjs: a failure, or the number of tests that have passed in one file. */
type Report = { readonly path: string; readonly test: string; readonly message: string } | { readonly passed: number };

export interface Failure {
  /** The path of the test file, relative to `test/`. */
  readonly file: string;
  /** The test's full name. Empty if the whole file failed. */
  readonly test: string;
  readonly message: string;
}

/** A copy of the working tree, with links to its packages. Only the copy is mutated, so no mutation can remain in the original. */
export class WorkingCopy {
  private constructor(private readonly folder: string) {}

  static async into(folder: string): Promise<WorkingCopy> {
    await copyWorkingTree(folder);
    for (const path of ['node_modules', 'test/node_modules'])
      symlinkSync(join(ROOT, path), join(folder, path), 'junction');
    return new WorkingCopy(folder);
  }

  /** Applies the mutant, runs `work`, and restores the file. */
  async with<T>(mutant: Mutant, work: () => Promise<T>): Promise<T> {
    const path = join(this.folder, 'lib', mutant.file);
    const source = readFileSync(path, 'utf8');
    writeFileSync(path, mutated(mutant, source));
    try {
      return await work();
    } finally {
      writeFileSync(path, source);
    }
  }

  /** Returns the test files that import this file of `lib/`, directly or indirectly. For a file of the CLI, returns the CLI tests. */
  async reaching(file: string): Promise<string[]> {
    const which = file.startsWith('cli/') ? ['test/cli/', '/cli.test'] : ['--findRelatedTests', join('lib', file)];
    const { stdout } = await exec(process.execPath, [JEST, '--listTests', '--json', ...which], this.#options);
    const files = (JSON.parse(stdout) as string[]).map((path) => this.#nameOf(path));
    return files.filter((each) => !BUILT.test(each) && !MUTATING.test(each));
  }

  /**
   * Runs test files, and returns the failures.
   *
   * @param options.first - stops at the first failure
   * @param options.only - the full name of the one test to run
   * @throws Error if Jest fails without reporting a failed test, or if the test `only` does not run
   */
  async test(files: readonly string[], { first = false, only = '' } = {}): Promise<Failure[]> {
    if (files.length === 0) return [];
    const args = [
      ...['--runTestsByPath', ...files.map((file) => join('test', file)), `--testTimeout=${TIMEOUT}`, '--forceExit'],
      ...['--reporters=./test/tools/mutants/reporter.cjs', `--cacheDirectory=${join(this.folder, '.cache')}`],
      ...(only ? [`--testNamePattern=^${only.replace(/[^\w ]/g, '\\$&')}$`] : []),
    ];
    const jest = fork(JEST, args, { ...this.#options, execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    const failures: Failure[] = [];
    let passed = 0;
    let stderr = '';
    jest.stderr!.on('data', (data: Buffer) => (stderr = (stderr + data.toString()).slice(-2_000)));
    jest.on('message', (report: Report) => {
      if ('passed' in report) {
        passed += report.passed;
        return;
      }

      failures.push({ file: this.#nameOf(report.path), test: report.test, message: report.message });
      if (first) jest.kill('SIGKILL'); // Jest's workers and the test servers exit when Jest is killed
    });
    const [[code, signal]] = await Promise.all([once(jest, 'exit'), once(jest, 'disconnect')]);
    if (code === 0 && only && passed === 0)
      throw new Error(`Expected jest to run "${only}", but no such test has run.`);
    if (code === 0 || failures.length > 0) return failures;
    throw new Error(`Expected jest to pass or to name a test, but it has ended with ${code ?? signal}:\n${stderr}`);
  }

  /** Limits Jest to the tests of `npm run test:ci`, so that a detected mutant would also fail an ordinary CI run. */
  get #options() {
    return { cwd: this.folder, env: { ...process.env, NESTLOCK_TEST_TIER: 'ci' } };
  }

  #nameOf(path: string): string {
    return relative(join(this.folder, 'test'), path).replaceAll('\\', '/');
  }
}
