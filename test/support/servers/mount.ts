import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { closeInheritedFds } from './close-inherited-fds';
import { skipIfDenied } from './privileges';

/**
 * Builds a script that mounts a file system on `$0` in a private mount namespace. The script unmounts it and exits when stdin closes, at
 * the latest when this process exits.
 */
const hold = (mount: string): string => `
  ${closeInheritedFds(3)}
  exec unshare --mount /bin/bash --norc -c '${mount} && echo && { read -r _; umount --lazy "$0"; }' "$0"`;

/** Builds the command that mounts a tmpfs. */
const inMemory = (size: string): string => `mount -t tmpfs -o size=${size} none "$0"`;

/** A file system that is mounted only for processes that enter its mount namespace. */
export class Mount {
  /** The mount point, as seen inside the namespace. */
  readonly folder = mkdtempSync(join(tmpdir(), 'nestlock-mount-'));
  readonly #holder: ChildProcessWithoutNullStreams;

  private constructor(mount: string) {
    this.#holder = spawn('/bin/bash', ['--norc', '-c', hold(mount), this.folder], { detached: true });
    for (const each of this.#holder.stdio) (each as Socket).unref();
    this.#holder.unref();
  }

  /** @param mount - a shell command that mounts a file system on `$0` */
  static async start(mount: string): Promise<Mount> {
    const made = new Mount(mount);
    const stdout = made.#holder.stdout;
    (stdout as unknown as Socket).ref();
    const [output] = (await Promise.race([once(stdout, 'data'), once(stdout, 'end')])) as [Buffer?];
    (stdout as unknown as Socket).unref();
    if (output) return made;
    await made.stop();
    throw new Error(`This could not be mounted: ${mount}`);
  }

  static inMemory(size: string): Promise<Mount> {
    return Mount.start(inMemory(size));
  }

  /** The command prefix that runs a program inside the namespace. */
  get enter(): readonly string[] {
    return ['nsenter', `--mount=/proc/${this.#holder.pid}/ns/mnt`, '--'];
  }

  /** The path of the mounted folder for processes outside the namespace. */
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

/** Returns `test` if file systems can be mounted, and otherwise `test.skip`. @throws Error instead of skipping if `CI` is set */
export function whereMountsWork<T>(test: T & { readonly skip: T }): T {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-mount-'));
  const args = ['--norc', '-c', hold(inMemory('64k')), folder];
  const { status, stderr, error } = spawnSync('/bin/bash', args, { input: '', encoding: 'utf8' });
  rmSync(folder, { recursive: true });
  return skipIfDenied(test, 'mount', status === 0 ? undefined : (error?.message ?? stderr.trim()));
}
