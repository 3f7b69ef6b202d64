import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join, relative } from 'node:path';
import { root } from '../../package/npm';
import { copyWorkingTree } from '../../package/working-tree';
import { interruption, outputOf } from './command';
import type { Component, Versions } from './components';

/** The Node.js binary and the environment variables of a row. */
export interface Runtime {
  readonly node: string;
  readonly env: NodeJS.ProcessEnv;
}

interface JestResults {
  readonly numPassedTests: number;
  readonly numPendingTests: number;
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly assertionResults: readonly { readonly fullName: string; readonly status: string }[];
  }[];
}

/** A copy of the working tree whose `node_modules` consists of links, so that a row can replace drivers for all its processes. */
export class Project {
  private constructor(private readonly folder: string) {}

  static async copyInto(folder: string): Promise<Project> {
    await copyWorkingTree(folder);
    mkdirSync(join(folder, 'node_modules'));
    // Create the folder for Prisma's generated clients now, because Jest ignores the folder if it is created later.
    mkdirSync(join(folder, 'test/node_modules'));
    return new Project(folder);
  }

  /** Links the packages of test/node_modules into the copy. A package that `replacements` names is linked to the given folder instead. */
  link(replacements: Readonly<Record<string, string>>): void {
    const locked = join(root, 'test/node_modules');
    for (const name of readdirSync(locked).filter((each) => each === '.bin' || !each.startsWith('.'))) {
      const link = join(this.folder, 'node_modules', name);
      rmSync(link, { force: true });
      symlinkSync(replacements[name] ?? join(locked, name), link);
    }
  }

  /** Returns the versions that the components report. */
  async probe({ node, env }: Runtime, components: readonly Component[]): Promise<Versions> {
    const args = ['--require', './scripts/typescript.cjs', 'test/tools/matrix/probe.ts', ...components];
    return JSON.parse(await outputOf(node, args, { cwd: this.folder, env })) as Versions;
  }

  /** Runs test files with Jest's output on this terminal. */
  async test(
    { node, env }: Runtime,
    files: readonly string[],
  ): Promise<{ passed: number; skipped: number; failures: string[] }> {
    const outputFile = join(this.folder, 'results.json');
    rmSync(outputFile, { force: true });
    const args = [
      ...['node_modules/jest/bin/jest.js', '--runTestsByPath', ...files.map((file) => `test/${file}.test.ts`)],
      ...['--json', `--outputFile=${outputFile}`, `--cacheDirectory=${join(this.folder, 'node_modules/.cache/jest')}`],
      ...['--setupFilesAfterEnv=./test/tools/matrix/old-drivers.ts', '--forceExit'],
    ];
    const jest = spawn(node, args, { cwd: this.folder, env, stdio: 'inherit', signal: interruption.signal });
    const [code, signal] = (await once(jest, 'exit')) as [number | null, string | null];
    const results = JSON.parse(readFileSync(outputFile, 'utf8')) as JestResults;
    const failures = results.testResults.flatMap(({ name, status, assertionResults }) => {
      const file = relative(this.folder, name);
      const tests = assertionResults.filter((test) => test.status === 'failed');
      return status === 'failed' && tests.length === 0 ? [file] : tests.map(({ fullName }) => `${file}: ${fullName}`);
    });
    if (code !== 0 && failures.length === 0) failures.push(`Jest exited with ${code ?? signal}.`);
    const absent = files.length - results.testResults.length;
    if (absent > 0) failures.push(`Expected Jest to run ${files.length} files, but it omitted ${absent}.`);
    return { passed: results.numPassedTests, skipped: results.numPendingTests, failures };
  }
}
