import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { closeInheritedFds } from './close-inherited-fds';

/** Mounts a file system on `$0` that only its own namespace sees. It ends with its input, so at the latest with this process. */
const hold = (mount: string): string => `
  ${closeInheritedFds(3)}
  exec unshare --mount /bin/bash --norc -c '${mount} && echo && { read -r _; umount --lazy "$0"; }' "$0"`;

/** A file system in memory. */
const inMemory = (size: string): string => `mount -t tmpfs -o size=${size} none "$0"`;

/** A file system that only those see who enter it. */
export class Mount {
  /** Where those who have entered find it. */
  readonly folder = mkdtempSync(join(tmpdir(), 'nestlock-mount-'));
  readonly #holder: ChildProcessWithoutNullStreams;

  private constructor(mount: string) {
    this.#holder = spawn('/bin/bash', ['--norc', '-c', hold(mount), this.folder], { detached: true });
    for (const each of this.#holder.stdio) (each as Socket).unref();
    this.#holder.unref();
  }

  /** @param mount - for the shell: mounts something on `$0` */
  static async start(mount: string): Promise<Mount> {
    const made = new Mount(mount);
    const stdout = made.#holder.stdout;
    (stdout as unknown as Socket).ref();
    const [word] = (await Promise.race([once(stdout, 'data'), once(stdout, 'end')])) as [Buffer?];
    (stdout as unknown as Socket).unref();
    if (word) return made;
    await made.stop();
    throw new Error(`This could not be mounted: ${mount}`);
  }

  static inMemory(size: string): Promise<Mount> {
    return Mount.start(inMemory(size));
  }

  /** What goes before the command of a program that is to see it. */
  get enter(): readonly string[] {
    return ['nsenter', `--mount=/proc/${this.#holder.pid}/ns/mnt`, '--'];
  }

  /** The folder for those who have not entered. */
  get outside(): string {
    return `/proc/${this.#holder.pid}/root${this.folder}`;
  }

  async stop(): Promise<void> {
    if (this.#holder.exitCode === null && this.#holder.signalCode === null) {
      this.#holder.ref();
      const ended = once(this.#holder, 'exit');
      this.#holder.stdin.end();
      await ended;
    }
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** `test` where file systems can be mounted, which takes root on Linux, else `test.skip`. Says why. */
export function whereMountsWork<T>(test: T & { readonly skip: T }): T {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-mount-'));
  const args = ['--norc', '-c', hold(inMemory('64k')), folder];
  const { status, stderr, error } = spawnSync('/bin/bash', args, { input: '', encoding: 'utf8' });
  rmSync(folder, { recursive: true });
  if (status === 0) return test;
  process.stdout.write(`Tests that mount file systems are skipped: ${error?.message ?? stderr.trim()}\n`);
  return test.skip;
}
