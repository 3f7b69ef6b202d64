import { execFileSync } from 'node:child_process';
import { forgetCommand } from '../../lib/core/input/command-advice';

/** Returns the arguments that bash passes to `nestlock` for this command line. */
function typed(command: string): string[] {
  const script = `nestlock() { printf '%s\\0' "$@"; }\n${command}`;
  return execFileSync('bash', ['-c', script], { encoding: 'utf8' }).split('\0').slice(0, -1);
}

test.each([
  'release 7',
  '$HOME `id` !!',
  `it's "7"`,
  'C:\\7',
  'Köln',
  "a\nb's \u001b[31m",
  'a\u009b\u202e\u{e0067}b',
  '-x',
])('a shell reads %j as it was', (text) => {
  const command = forgetCommand(text, { prefix: text, table: undefined });
  const dashes = text.startsWith('-') ? ['--'] : [];
  expect(typed(command)).toEqual(['forget', `--prefix=${text}`, ...dashes, text]);
  expect(command).not.toMatch(/\p{C}/u);
});

test('what needs no care is easy to read', () => {
  expect(forgetCommand('nightly', { prefix: 'shop:' })).toBe('nestlock forget --prefix="shop:" "nightly"');
});
