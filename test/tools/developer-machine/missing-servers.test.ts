// Runs `npm test` with a PATH that has no servers. Its apt only records the arguments, and fails as on a conflict.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nonEmpty } from '../../support/non-empty';

const root = join(__dirname, '../../..');

/** One file that needs Redis as a whole, and one that needs it for a single test. */
const TESTS = ['test/nest/(bullmq|log)\\.test', '--testNamePattern=kept in (Redis|memory)', '--runInBand'];

const SCRIPTS = {
  'apt-get':
    'echo "$*" >> "$PATH/apt.log"; echo "E: Packages need to be removed but remove is disabled." >&2; exit 100',
  'dpkg-query': 'exit 1',
  flock: 'shift; exec "$@"',
  sudo: 'shift; exec "$@"',
};

let bin: string;

beforeEach(() => {
  bin = mkdtempSync(join(tmpdir(), 'nestlock-bin-'));
  symlinkSync('/bin/sh', join(bin, 'sh'));
  for (const [name, script] of Object.entries(SCRIPTS)) addScript(name, script);
});

afterEach(() => rmSync(bin, { recursive: true, force: true }));

function addScript(name: string, script: string): void {
  writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

function npmTest(variables: Record<string, string> = {}) {
  const env = { PATH: bin, ...variables };
  return spawnSync(process.execPath, ['scripts/test.mjs', ...TESTS], { cwd: root, env, encoding: 'utf8' });
}

/** Returns the arguments of each `apt-get install`. */
function installations(): readonly string[] {
  const calls = readFileSync(join(bin, 'apt.log'), 'utf8').split('\n');
  return nonEmpty(
    calls.filter((call) => call.startsWith('install')),
    'an installation',
  );
}

it('runs the other tests, and ends with the missing servers and the command that installs them', () => {
  const { status, stdout } = npmTest();
  expect(stdout).toContain('  Redis: E: Packages need to be removed but remove is disabled.\n');
  expect(stdout).toMatch(/sudo apt-get install --no-remove .*redis-server.*\n\n1 passed, 0 failed, \d+ skipped\n$/);
  expect(status).toBe(0);
});

it('fails if CI is set, and still does not let apt remove a package', () => {
  const { status, stdout } = npmTest({ CI: 'true', GITHUB_ACTIONS: 'true', RUNNER_ENVIRONMENT: 'self-hosted' });
  expect(stdout).toMatch(/FAILED: CI is set.*\n {2}Redis: /);
  expect(stdout).toMatch(/\n1 passed, [1-9] failed/);
  expect(status).toBe(1);
  expect(installations().filter((call) => !call.includes('--no-remove'))).toEqual([]);
});

it("lets apt replace MySQL only on GitHub's disposable runners", () => {
  npmTest({ CI: 'true', RUNNER_ENVIRONMENT: 'github-hosted' });
  expect(installations().filter((call) => call.includes('--no-remove'))).toEqual([]);
});
