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
   * Writes a script into the project and runs it; resolves to what it printed, rejects when it fails.
   *
   * @param node - the binary; this Node by default
   */
  run(fileName: string, source: string, node?: string): Promise<string>;
  remove(): Promise<void>;
}

export interface ProjectOptions {
  /** The major version of Nest. */
  nest: '10' | '11' | '12';
  /** Further packages of `test/package.json`. Those of @nestjs without a version get the one of `nest`. */
  packages?: readonly string[];
  /** npm installs all, as for a user. Otherwise the packages are copies, and each finds only what it depends on, as with pnpm. */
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

/** What a program prints. Only what is installed around it counts, not how jest runs us. */
export async function run(args: readonly string[], cwd: string, node = process.execPath): Promise<string> {
  const { JEST_WORKER_ID: _, NODE_ENV: __, ...env } = childEnv();
  const { stdout } = await exec(node, args, { cwd, env });
  return stdout;
}

const pin = (name: string, nest: string) => (/^@nestjs\/[^@]+$/.test(name) ? `${name}@${nest}` : name);
