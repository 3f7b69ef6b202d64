import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { stdioFor } from './files';

/**
 * Detects signals that were sent to the CLI's whole process group, such as Ctrl+C. It runs an idle child process (`cat`) in that group.
 * If a signal terminates this child, the user's command has received the signal too, so the CLI must not forward it.
 */
export class Canary {
  #process = start();

  /** Checks whether the signal has terminated the idle child process, and starts a new child to detect the next signal. */
  async hasDiedOf(name: NodeJS.Signals): Promise<boolean> {
    const old = this.#process;
    this.#process = start();
    // `cat` could not be started. Assume that SIGINT and SIGQUIT came from the keyboard, which signals the whole process group.
    if (old.pid === undefined) return name === 'SIGINT' || name === 'SIGQUIT';
    old.kill('SIGCONT');
    old.stdin!.end();
    if (old.exitCode === null && old.signalCode === null) await once(old, 'exit');
    return old.signalCode === name;
  }

  end(): void {
    this.#process.kill('SIGKILL'); // a stopped process reacts only to SIGKILL
  }
}

function start(): ChildProcess {
  const child = spawn('cat', { stdio: stdioFor(['pipe', 'ignore', 'ignore'], []) });
  child.on('error', () => undefined);
  child.stdin?.on('error', () => undefined);
  return child;
}
