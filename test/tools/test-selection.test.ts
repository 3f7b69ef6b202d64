// Checks the lists in scripts/test-selection.cjs, which decide what `npm test` and `.ci/run` leave out.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { nonEmpty } from '../support/non-empty';
import { MUTANTS } from './mutants/mutants';

const { MAIN_TESTS, LINUX_TESTS, RELEASE_TESTS, PHASES, matches, programsFor } = jest.requireActual<
  Record<`${'MAIN' | 'LINUX' | 'RELEASE'}_TESTS`, string[]> & {
    PHASES: { pattern: string }[];
    matches(this: void, patterns: string[], path: string): boolean;
    programsFor(this: void, files: string[]): string[];
  }
>('../../scripts/test-selection.cjs');

const root = join(__dirname, '../..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

/** Asks Jest which test files it would run. */
function listTests(tier: '' | 'ci' | 'portable', ...args: string[]): string[] {
  const command = [join(root, 'node_modules/jest/bin/jest.js'), '--listTests', '--json', ...args];
  const env = { ...process.env, NESTLOCK_TEST_TIER: tier, NESTLOCK_TEST_LEFT_OUT: '' };
  const files = JSON.parse(execFileSync(process.execPath, command, { cwd: root, env, encoding: 'utf8' })) as string[];
  return files.map((file) => relative(root, file).replaceAll('\\', '/')).sort();
}

const [all, ci] = [listTests(''), listTests('ci')];

it('each pattern matches a test file', () => {
  const patterns = [...MAIN_TESTS, ...LINUX_TESTS, ...RELEASE_TESTS];
  expect(patterns.filter((pattern) => !all.some((file) => matches([pattern], file)))).toEqual([]);
});

it('test/README.md names only paths that exist', () => {
  const paths = read('test/README.md').match(/(?<=`)(test|lib)\/[\w/.-]+(?=`)/g) ?? [];
  expect(nonEmpty(paths, 'a path').filter((path) => !existsSync(join(root, path)))).toEqual([]);
});

describe('npm run test:ci', () => {
  it('leaves out only the release tests', () => {
    expect(ci).toEqual(all.filter((file) => !matches(RELEASE_TESTS, file)));
  });

  it('runs every test that a mutant names as its suspect', () => {
    const missed = nonEmpty(MUTANTS, 'a mutant').filter(
      ({ suspects }) => suspects.length === 0 || suspects.some((file) => !ci.includes(`test/${file}`)),
    );
    expect(missed.map(({ name }) => name)).toEqual([]);
  });

  it('runs each file in exactly one phase', () => {
    const inPhases = PHASES.flatMap(({ pattern }) => nonEmpty(listTests('ci', pattern), 'a test file'));
    expect(inPhases.sort()).toEqual(ci);
  });

  it('runs the tests of the guarantees, faults and assumptions, except four long ones', () => {
    const text = read('test/README.md') + read('docs/internals/guarantees.md');
    const cited = new Set(text.match(/test\/[\w/-]+\.test\.ts/g));
    expect([...cited].filter((file) => !ci.includes(file)).sort()).toEqual([
      'test/backends/all/once.test.ts',
      'test/backends/all/tickets.test.ts',
      'test/compat/mixed-versions/jobs.test.ts',
      'test/package/nest-11.test.ts',
    ]);
  });

  it.each([
    ['the tests of npm test', MAIN_TESTS],
    ['npm run demo in a fresh clone', ['package/clone\\.test']],
    ["the README's quick start", ['package/readme\\.test']],
    ['the fault tests of the stores', ['backends/.*(faults|failover|outage|partition|session-end)']],
  ])('runs %s', (_, patterns) => {
    const required = all.filter((file) => matches(patterns, file));
    expect(nonEmpty(required, 'a test file').filter((file) => !ci.includes(file))).toEqual([]);
  });
});

it('on macOS and Windows, npm test leaves out exactly the tests that import a helper for Linux', () => {
  const helpers = ['servers/server.ts', 'servers/program.ts', 'processes/spawn.ts'].map(
    (file) => `test/support/${file}`,
  );
  const needLinux = nonEmpty(listTests('', '--findRelatedTests', ...helpers), 'a test with a server');
  const others = all.filter((file) => matches(MAIN_TESTS, file) && !needLinux.includes(file));
  expect(listTests('portable', ...MAIN_TESTS)).toEqual(nonEmpty(others, 'a test without a server'));
});

describe('npm test', () => {
  it.each([
    ['test/unit/waiting.test.ts', []],
    ['test/backends/sqlite/faults.test.ts', ['libfaketime']],
    ['test/backends/redis/conformance.test.ts', ['Redis']],
    ['test/backends/sql/mysql/faults-lease.test.ts', ['MySQL', 'libfaketime']],
  ])('installs only the programs that %s needs', (file, programs) => {
    expect(programsFor([file])).toEqual(programs);
  });
});
