import { appendFileSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { startServer } from './server.mjs';

/** Debian installs the PostgreSQL binaries here, in one subfolder per version. */
const FOLDER = '/usr/lib/postgresql';

/** Starts a PostgreSQL server whose commits wait for the disk, as in production. */
export async function startPostgres() {
  const programs = folderOfPrograms();
  const { port, stop } = await startServer({
    command({ port, folder, prepare }) {
      const data = join(folder, 'data');
      const args = ['--pgdata', data, '--username', 'bench', '--auth', 'trust', '--locale', 'C.UTF-8', '--no-sync'];
      prepare(join(programs, 'initdb'), args);
      const lines = [
        ...["listen_addresses = '127.0.0.1'", `port = ${port}`, `unix_socket_directories = '${folder}'`],
        'max_connections = 700',
      ];
      appendFileSync(join(data, 'postgresql.conf'), `\n${lines.join('\n')}\n`);
      return [join(programs, 'postgres'), '-D', data];
    },
    ready: /database system is ready to accept connections/,
    missing: 'Found no postgres: please install postgresql (as Debian and Ubuntu call it).',
    unprivilegedUser: 'postgres',
    stopSignal: 'SIGQUIT', // unlike SIGKILL, lets the server free its shared memory
  });
  return { url: `postgres://bench@127.0.0.1:${port}/postgres`, stop };
}

/** Returns the bin folder of the newest version, or an empty string to use the PATH. */
function folderOfPrograms() {
  const versions = existsSync(FOLDER) ? readdirSync(FOLDER).sort((a, b) => Number(b) - Number(a)) : [];
  return versions.map((version) => join(FOLDER, version, 'bin')).find((path) => existsSync(join(path, 'initdb'))) ?? '';
}
