import { relative } from 'node:path';
import { newFile, serviceOn } from '../backends/sqlite/support';
import { Command, type CliResult, ROOT } from './command';

const cli = (url: string, ...args: string[]): Promise<CliResult> =>
  new Command(args, { NESTLOCK_URL: url, NODE_ENV: 'production' }).ended;

const linesOf = (text: string): string[] => text.split('\n').slice(0, -1);

describe('a new SQLite file', () => {
  test('is named once, by its absolute path', async () => {
    const file = newFile();
    expect((await cli(file, 'run', 'k', '--', 'true')).stderr).toContain(`nestlock: creating the lock file ${file}\n`);
    expect((await cli(file, 'run', 'k', '--', 'true')).stderr).toBe('nestlock: has the lock "k"\n');
  });

  test('causes a warning about its location once, even with --quiet', async () => {
    const file = newFile();
    const run = (): Promise<CliResult> => cli(`sqlite:${relative(ROOT, file)}`, 'run', 'k', '--quiet', '--', 'true');
    expect(linesOf((await run()).stderr)).toEqual([expect.stringContaining(`nestlock: The lock file ${file} `)]);
    expect(await run()).toEqual({ code: 0, stdout: '', stderr: '' });
  });
});

describe('control characters in a key or a label', () => {
  const [key, label] = ['a\u009b2J\u202e\nb', 'c\u001b[2J\u009b\r\nd'];

  async function outputOf(...args: string[]): Promise<string[]> {
    const file = newFile();
    await serviceOn(file).acquire(key, { label });
    const { stdout, stderr } = await cli(file, ...args);
    return linesOf(stdout + stderr);
  }

  test.each([
    [['run', key, '--skip', '--', 'true'], 1],
    [['run', key, '--wait', '1s', '--', 'true'], 2],
    [['run', `other ${key}`, '--', label], 2],
    [['free', key], 1],
    [['forget', key], 1],
    [['list'], 2],
    [['list', 'k', label], 2],
  ])('are escaped: %#', async (args, most) => {
    const lines = await outputOf(...args);
    expect(lines.length).toBeLessThanOrEqual(most);
    expect(lines.join('')).toContain('\\u');
    expect(lines.join('')).not.toMatch(/\p{C}/u);
  });

  test('are escaped in JSON, without a change of the values', async () => {
    const [[busy], [listed]] = [
      await outputOf('run', key, '--json', '--skip', '--', 'true'),
      await outputOf('list', '--json'),
    ];
    expect(`${busy}${listed}`).not.toMatch(/\p{C}/u);
    expect(JSON.parse(busy!)).toEqual({ event: 'busy', key, holder: label });
    expect(JSON.parse(listed!)).toMatchObject({ key, holders: [{ label }] });
  });
});
