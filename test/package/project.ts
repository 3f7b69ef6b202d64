import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { copyPackages, installed } from './package-copies';
import { npm } from './npm';
import { pack, unpack } from './pack';
import { childEnv } from '../support/processes/child-env';

const exec = promisify(execFile);

/** A folder outside the repository in which the packed package is installed. */
export interface Project {
  readonly dir: string;
  /**
   * Writes a script into the project and runs it. Resolves to its stdout, and rejects if it fails.
   *
   * @param node - the path of the Node.js binary. Default: the current one
   */
  run(fileName: string, source: string, node?: string): Promise<string>;
  remove(): Promise<void>;
}

export interface ProjectOptions {
  /** The major version of Nest. */
  nest: '11' | '12';
  /** Additional packages from `test/package.json`. `@nestjs/*` packages without a version get the major version in the option `nest`. */
  packages?: readonly string[];
  /** Whether to run `npm install`, as a user does. Otherwise, the packages are copied into an isolated layout like pnpm's. */
  byNpm?: boolean;
}

export async function makeProject({ nest, packages = [], byNpm }: ProjectOptions): Promise<Project> {
  const dir = await mkdtemp(join(tmpdir(), `nestlock-on-nest-${nest}-`));
  const remove = () => rm(dir, { recursive: true, force: true });
  try {
    await writeFile(join(dir, 'package.json'), JSON.stringify({ name: 'fixture', private: true }));
    const wanted = ['@nestjs/common', '@nestjs/core', 'rxjs', 'reflect-metadata', ...packages];
    if (byNpm) await npm(['install', await pack(), ...wanted.map((name) => pin(name, nest))], dir);
    else {
      const others = installed(wanted.map((name) => (nest === '12' ? name : pin(name, nest))));
      copyPackages({ nestlock: await unpack(await pack()), ...others }, dir);
    }
  } catch (error) {
    await remove();
    throw error;
  }
  return {
    dir,
    remove,
    async run(fileName, source, node) {
      await writeFile(join(dir, fileName), source);
      return run([fileName], dir, node);
    },
  };
}

/** Runs Node.js without Jest's environment variables, so that only the project's packages matter. Resolves to its stdout. */
export async function run(args: readonly string[], cwd: string, node = process.execPath): Promise<string> {
  const { JEST_WORKER_ID: _, NODE_ENV: __, ...env } = childEnv();
  const { stdout } = await exec(node, args, { cwd, env });
  return stdout;
}

const pin = (name: string, nest: string) => (/^@nestjs\/[^@]+$/.test(name) ? `${name}@${nest}` : name);
