import { execFile } from 'node:child_process';
import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';

const exec = promisify(execFile);

/** Folders that are usually only in root's PATH. */
const MORE_FOLDERS = ['/usr/local/sbin', '/usr/sbin'];

/** Debian installs the PostgreSQL programs here, in one subfolder per version. */
const POSTGRES_FOLDER = '/usr/lib/postgresql';

/** Folders with server programs that take precedence over Debian's, in the format of PATH: `/opt/mysql/bin:/opt/valkey/bin`. */
const CHOSEN = (process.env['NESTLOCK_TEST_PROGRAMS'] ?? '').split(delimiter).filter(Boolean);

/** Returns the path of a program in the folders of NESTLOCK_TEST_PROGRAMS. */
export function chosenProgram(name: string): string | undefined {
  return CHOSEN.map((folder) => join(folder, name)).find(isExecutable);
}

/**
 * Whether apt may uninstall a conflicting package. MariaDB's packages replace MySQL's, which GitHub's runners have.
 * Only these runners are known to be disposable: the variable `CI` is also set on machines that are reused.
 */
const MAY_REMOVE_PACKAGES = process.env['RUNNER_ENVIRONMENT'] === 'github-hosted';

/** The apt command that installs packages, without their names. */
export const APT_INSTALL = `apt-get install ${MAY_REMOVE_PACKAGES ? '' : '--no-remove '}--no-install-recommends`;

/** A shell script that installs the Debian package `$0` unless it is installed. A file lock makes concurrent test processes take turns. */
const INSTALL = `
  export DEBIAN_FRONTEND=noninteractive
  exec flock /var/lib/dpkg sh -c '
    install() { ${APT_INSTALL} -y -q "$0"; }
    is_installed() { [ "$(dpkg-query -W -f "\\\${db:Status-Status}" "$0" 2>/dev/null)" = installed ]; }
    is_installed || install || { apt-get update -q && install; }
  ' "$0"`;

/**
 * Returns the path of a program. If the program is missing, tries to install its Debian package.
 * @param otherwise - advice to add to the error message if the installation fails
 * @throws Error that names the package to install. Its `cause` is a string that says why the installation failed
 */
export function program(name: string, packageName: string, otherwise = ''): Promise<string> {
  return provide(name, packageName, otherwise, () => findProgram(name));
}

/** Returns the path of a file, such as a library. If the file is missing, tries to install its package, as `program` does. */
export function file(path: string, packageName: string, otherwise = ''): Promise<string> {
  return provide(path, packageName, otherwise, () => (existsSync(path) ? path : undefined));
}

async function provide(
  name: string,
  packageName: string,
  otherwise: string,
  look: () => string | undefined,
): Promise<string> {
  const path = look();
  if (path) return path;
  const problem = await install(packageName).then(
    () => 'it has been installed, but cannot be found',
    (error: Error & { stderr?: string }) => (error.stderr || error.message).trim(),
  );
  const installed = look();
  if (installed) return installed;
  throw new Error(
    `${name} is needed and missing: please install it (on Debian and Ubuntu the package "${packageName}").` +
      `${otherwise && ` ${otherwise}`} It could not be installed automatically: ${problem}`,
    { cause: problem },
  );
}

/** Returns the path of a program in NESTLOCK_TEST_PROGRAMS, PATH or the folders of Debian. */
export function findProgram(name: string): string | undefined {
  const folders = [...CHOSEN, ...(process.env['PATH'] ?? '').split(delimiter), ...MORE_FOLDERS];
  if (existsSync(POSTGRES_FOLDER)) {
    const versions = readdirSync(POSTGRES_FOLDER).sort((a, b) => Number(b) - Number(a));
    folders.push(...versions.map((version) => join(POSTGRES_FOLDER, version, 'bin')));
  }
  return folders.map((folder) => join(folder, name)).find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

async function install(packageName: string): Promise<void> {
  if (!findProgram('apt-get') || !findProgram('flock')) throw new Error('there is no apt-get');
  const root = process.getuid?.() === 0 ? [] : ['sudo', '-n'];
  if (root.length > 0 && !findProgram('sudo')) throw new Error('apt needs root, or sudo without a password');
  process.stderr.write(`Installing the package "${packageName}" …\n`);
  const [command = '', ...args] = [...root, 'sh', '-c', INSTALL, packageName];
  await exec(command, args);
}
