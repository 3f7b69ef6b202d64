import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/**
 * A shell script that generates the Prisma clients, unless the MySQL client, which is generated last, already exists. The environment
 * variables stop Prisma from downloading its unused migration engine, because the tests may download only from the package registry.
 */
const GENERATE = `
  export PRISMA_SCHEMA_ENGINE_BINARY=/bin/true CHECKPOINT_DISABLE=1
  [ -d ../../node_modules/.prisma/mysql ] || {
    npx prisma generate --schema prisma/postgresql.prisma &&
    npx prisma generate --schema prisma/mysql.prisma
  }`;

/** Generates the Prisma clients under a file lock, so that one test file does the work while the others wait. */
export async function installOrms(): Promise<void> {
  await promisify(execFile)('flock', ['prisma', 'sh', '-c', GENERATE], { cwd: __dirname });
}

/** Loads an ORM or a driver without its types, which differ too much between the packages. */
// eslint-disable-next-line @typescript-eslint/no-require-imports
export const load = (id: string): any => require(id);
