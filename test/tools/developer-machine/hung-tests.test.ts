import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

const root = join(__dirname, '../../..');

/** Runs one test of the fixture with the project's Jest configuration. */
function runFixture(name: string, ...args: string[]) {
  const command = ['node_modules/jest/bin/jest.js', '--testMatch=**/unit/hung.fixture.ts', '-t', name, ...args];
  return spawnSync(process.execPath, command, { cwd: root, encoding: 'utf8', timeout: 300_000, killSignal: 'SIGINT' });
}

it('a unit test that never settles fails after about two minutes', () => {
  const { status, stderr } = runFixture('never settles');
  expect(stderr).toContain('Exceeded timeout of 125000 ms');
  expect(status).toBe(1);
});

it('a unit test that blocks the event loop is killed, and named', () => {
  const { signal, stderr } = runFixture('blocks the event loop', '--testTimeout=5000');
  expect(stderr).toContain('FAILED test/tools/developer-machine/unit/hung.fixture.ts: blocks the event loop');
  expect(signal).toBe('SIGKILL');
});
