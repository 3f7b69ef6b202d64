import { existsSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { program } from './program';

/** Returns a function that builds a command prefix for a server, so that `setClock` can change the server's clock. */
export async function movableClock(): Promise<(folder: string) => readonly string[]> {
  const library = await libfaketime();
  return (folder) => [
    'env',
    // Preload libc too, so that its malloc is used. libfaketime deadlocks at startup with a malloc that reads the time, as Redis's does.
    `LD_PRELOAD=${library}:libc.so.6`,
    `FAKETIME_TIMESTAMP_FILE=${join(folder, 'clock')}`,
    'FAKETIME_NO_CACHE=1',
    'FAKETIME_DONT_FAKE_MONOTONIC=1',
  ];
}

/** Returns the environment variables that shift a process's wall clock by `offset` ms. A negative offset sets the clock back. */
export async function wrongClock(offset: number): Promise<NodeJS.ProcessEnv> {
  return {
    LD_PRELOAD: await libfaketime(),
    FAKETIME: `${offset < 0 ? '-' : '+'}${Math.abs(offset) / 1_000}`,
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  };
}

/** Returns the environment variables that let `setClock(folder, …)` change a Node.js process's clock, with up to 1 s of delay. */
export async function movableClientClock(folder: string): Promise<NodeJS.ProcessEnv> {
  return {
    LD_PRELOAD: await libfaketime(),
    FAKETIME_TIMESTAMP_FILE: join(folder, 'clock'),
    FAKETIME_CACHE_DURATION: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  };
}

/** Finds libfaketime without running `faketime`, which fails if a killed process with the same pid left its semaphore behind. */
async function libfaketime(): Promise<string> {
  const prefix = dirname(dirname(await program('faketime', 'faketime')));
  const folders = ['lib', 'lib64'].map((name) => join(prefix, name)).filter(existsSync);
  const candidates = folders.flatMap((folder) => [folder, ...readdirSync(folder).map((name) => join(folder, name))]);
  const library = candidates.map((folder) => join(folder, 'faketime', 'libfaketime.so.1')).find(existsSync);
  if (!library) throw new Error(`Expected libfaketime.so.1 in a folder "faketime" below ${folders.join(' or ')}`);
  return library;
}

/** Shifts the wall clock of the server in `folder` by `offset` ms from the real time. A negative offset sets the clock back. */
export function setClock(folder: string, offset: number): void {
  const file = join(folder, 'clock');
  // Replace the file atomically, because the server may read it at any moment.
  writeFileSync(`${file}.new`, `${offset < 0 ? '-' : '+'}${Math.abs(offset) / 1_000}`);
  renameSync(`${file}.new`, file);
}

/** Removes the shared memory and semaphore that libfaketime creates for child processes, which leak if the process is killed. */
export function removeClockFiles(pid: number): void {
  for (const name of [`faketime_shm_${pid}`, `sem.faketime_sem_${pid}`])
    rmSync(join('/dev/shm', name), { force: true });
}
