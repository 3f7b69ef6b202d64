import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { stdioFor } from './files';

/**
 * A child process in the CLI's process group that handles no signals. If a signal terminates the canary, the signal was sent to the whole
 * group, as Ctrl+C is. The command has then received it too, so the CLI must not forward it.
 */
export class Canary {
  #process = start();

  /** Checks whether the signal has terminated the canary, and starts a new canary for the next signal. */
  async hasDiedOf(name: NodeJS.Signals): Promise<boolean> {
    const old = this.#process;
    this.#process = start();
    // Without `cat`, assume that these two came from the keyboard.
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
