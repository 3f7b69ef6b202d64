import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

/** Runs `npm run simulate` in a child process, because unhandled rejections cannot be observed inside Jest. */
export function simulate(...args: string[]): string {
  const program = ['--require', join(__dirname, '../../scripts/typescript.cjs'), join(__dirname, 'main.ts')];
  const { status, stdout, stderr } = spawnSync(process.execPath, [...program, ...args], { encoding: 'utf8' });
  return `${stdout}${stderr}exit code ${status}`;
}

/** Plays `count` consecutive seeds, and expects no violation, and at least five critical sections for each seed. */
export function expectSeedsToPass(first: number, count: number): void {
  const output = simulate('--from', String(first), '--seeds', String(count));
  expect(output).toMatch(
    new RegExp(`^\\s${count} of ${count} seeds, \\d+ critical sections, .* 0 failed\nexit code 0$`),
  );
  expect(Number(/(\d+) critical sections/.exec(output)![1])).toBeGreaterThanOrEqual(5 * count);
}
