import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/**
 * The last step makes the folder that says that all is there. Prisma would download its engine for migrations, which is not needed:
 * tests need no other server than the registry.
 */
const GENERATE = `
  export PRISMA_SCHEMA_ENGINE_BINARY=/bin/true CHECKPOINT_DISABLE=1
  [ -d ../node_modules/.prisma/mysql ] || {
    npx prisma generate --schema prisma/postgresql.prisma &&
    npx prisma generate --schema prisma/mysql.prisma
  }`;

/** Makes the clients of Prisma. One test file does it, and the others wait. */
export async function installOrms(): Promise<void> {
  await promisify(execFile)('flock', ['prisma', 'sh', '-c', GENERATE], { cwd: __dirname });
}

/** One of them, without its types, which differ too much. */
// eslint-disable-next-line @typescript-eslint/no-require-imports
export const load = (id: string): any => require(id);
