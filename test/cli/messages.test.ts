import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { EXT4, newFile, OVERLAY, serviceOn } from '../backends/sqlite/support';
import { Command, type CliResult, ROOT } from './command';

/** Runs the CLI in production, as if all files were on a file system of this type. */
function cliOn(fileSystem: number, url: string, ...args: string[]): Promise<CliResult> {
  const NODE_OPTIONS = '--require ./scripts/typescript.cjs --require ./test/cli/file-system.fixture.ts';
  const env = { NESTLOCK_URL: url, NODE_ENV: 'production', NODE_OPTIONS, SIMULATED_FILE_SYSTEM: String(fileSystem) };
  return new Command(args, env).ended;
}

const cli = (url: string, ...args: string[]): Promise<CliResult> => cliOn(EXT4, url, ...args);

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

  test.each([
    ['in a release directory', EXT4, 'releases/1', 'belongs to one release'],
    ['in a production container', OVERLAY, 'data', 'is private to this container'],
  ])('is refused %s, but an existing file is accepted', async (_, fileSystem, folder, problem) => {
    const root = dirname(newFile());
    const file = join(root, folder, 'locks.db');
    mkdirSync(dirname(file), { recursive: true });
    symlinkSync('releases/1', join(root, 'current'));
    const run = (): Promise<CliResult> => cliOn(fileSystem, file, 'run', 'k', '--quiet', '--', 'echo', 'ran');

    const refused = await run();
    expect(refused).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining(`${file} ${problem}`) });
    expect(refused.stderr).toContain('(in the CLI, create an empty file there)');
    expect(readdirSync(dirname(file))).toEqual([]);

    writeFileSync(file, '');
    expect(await run()).toEqual({ code: 0, stdout: 'ran\n', stderr: '' });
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
