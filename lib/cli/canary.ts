import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { stdioFor } from './files';
import type { Guard } from './guard';

/**
 * Detects signals that were sent to the CLI's whole process group, such as Ctrl+C. It runs an idle child process
 * (`cat`) in that group. If a signal terminates this child, the user's command has received the signal too, so the CLI
 * must not forward it.
 */
export class Canary {
  #process: ChildProcess;

  constructor(private readonly guard: Guard) {
    this.#process = guard.whileSpawning(start);
  }

  /**
   * Checks whether the signal has terminated the idle child process, and starts a new child to detect the next signal.
   */
  async hasDiedOf(name: NodeJS.Signals): Promise<boolean> {
    const old = this.#process;
    this.#process = this.guard.whileSpawning(start);

    // `cat` could not be started. Assume that SIGINT and SIGQUIT came from the keyboard, which signals the whole
    // process group.
    if (old.pid === undefined) return name === 'SIGINT' || name === 'SIGQUIT';
    return (await stop(old)) === name;
  }

  /**
   * Returns the signal that has terminated the idle child process, if any.
   * `hasDiedOf()` still detects that signal afterwards.
   */
  async fatalSignal(): Promise<NodeJS.Signals | null> {
    const old = this.#process;
    if (old.pid === undefined) return null;
    const name = await stop(old);
    if (name === null && this.#process === old) this.#process = this.guard.whileSpawning(start);
    return name;
  }

  end(): void {
    // A stopped process reacts only to SIGKILL. Just after a failed spawn, `kill()` would signal an arbitrary pid.
    if (this.#process.pid !== undefined) this.#process.kill('SIGKILL');
  }
}

/** Closes the child's input and waits for its exit. Resolves with the signal that has terminated the child, if any. */
async function stop(child: ChildProcess): Promise<NodeJS.Signals | null> {
  child.kill('SIGCONT');
  child.stdin!.end();
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
  return child.signalCode;
}

function start(): ChildProcess {
  const child = spawn('cat', { stdio: stdioFor(['pipe', 'ignore', 'ignore'], []) });
  child.on('error', () => undefined);
  child.stdin?.on('error', () => undefined);
  return child;
}
