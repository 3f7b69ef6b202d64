import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { findProgram } from './program';

/** The version that is installed from conda-forge if `mongod` is not in PATH. Debian has no MongoDB package. */
const VERSION = '8.0.23';
const PREFIX = resolve(`node_modules/.cache/nestlock/mongodb-${VERSION}`);
const INSTALLED = join(PREFIX, 'bin/mongod');

let installing: Promise<void> | undefined;

/** Whether the MongoDB tests run. In CI they always do, so that a missing server is a failure. */
export const HAS_MONGO =
  Boolean(process.env['CI'] || findProgram('mongod') || findProgram('micromamba')) || existsSync(INSTALLED);

/** Returns `describe` or `test` if the MongoDB tests run, and otherwise its `skip` variant. */
export function whereMongoRuns<T>(test: T & { readonly skip: T }): T {
  return HAS_MONGO ? test : test.skip;
}

/** Returns the path of `mongod`, after installing it with micromamba if necessary. @throws Error if both programs are missing */
export async function mongoProgram(): Promise<string> {
  const found = findProgram('mongod');
  if (found) return found;
  if (!existsSync(INSTALLED)) await (installing ??= install());
  return INSTALLED;
}

async function install(): Promise<void> {
  const micromamba = findProgram('micromamba');
  if (!micromamba) throw new Error('Neither mongod nor micromamba is in PATH.');
  process.stderr.write(`Installing MongoDB ${VERSION} from conda-forge …\n`);
  const folder = `${PREFIX}.${process.pid}`;
  mkdirSync(dirname(PREFIX), { recursive: true });
  try {
    await promisify(execFile)(micromamba, [
      ...['create', '--yes', '--quiet', '--prefix', folder],
      ...['--override-channels', '--channel', 'conda-forge', `mongodb==${VERSION}`],
    ]);
    renameSync(folder, PREFIX);
  } catch (error) {
    if (!existsSync(INSTALLED)) throw error; // otherwise another test process has installed it meanwhile
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
