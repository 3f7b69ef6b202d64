import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

interface ChildProcessesOptions {
  /** Called when a child exits unexpectedly. */
  readonly failed?: (reason: Error) => void;
  /** How long a child may take to exit after SIGTERM before it receives SIGKILL, in ms. Default: 3,000. */
  readonly killTimeout?: number;
}

/** Starts and stops child processes. No child outlives the parent process. */
export class ChildProcesses {
  private readonly running = new Set<ChildProcess>();
  /** The children that were told to exit. */
  private readonly ending = new Set<ChildProcess>();
  private readonly byUrl = new Map<string, ChildProcess>();
  private isStopping = false;
  private readonly killAll = () => this.running.forEach((child) => child.kill('SIGKILL'));

  constructor(private readonly options: ChildProcessesOptions = {}) {
    process.once('exit', this.killAll);
  }

  /**
   * Starts a script from this folder, and resolves with the URL that the script reports.
   *
   * @throws Error if the script exits first
   */
  async start(script: string, { args = [], env = {} }: { args?: string[]; env?: NodeJS.ProcessEnv } = {}) {
    const child = fork(join(__dirname, script), args, {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.running.add(child);
    let output = '';
    const keep = (chunk: Buffer) => (output = (output + chunk.toString()).slice(-4_000));
    child.stdout?.on('data', keep);
    child.stderr?.on('data', (chunk: Buffer) => {
      keep(chunk);
      // Forward the child's error output, so that the user sees the causes of HTTP 500 responses.
      if (!this.isStopping) process.stderr.write(chunk);
    });
    return new Promise<string>((resolve, reject) => {
      child.once('message', (message) => {
        const { url } = message as { url: string };
        this.byUrl.set(url, child);
        resolve(url);
      });
      child.once('error', reject);
      child.once('close', (code, signal) => {
        this.running.delete(child);
        if (this.ending.delete(child) || this.isStopping) return;
        const error = new Error(`${script} has ended (${signal ?? `exit code ${code}`}).\n${output}`.trim());
        reject(error);
        this.options.failed?.(error);
      });
    });
  }

  /** Resolves when the child with this URL has exited, for any reason. */
  async ended(url: string): Promise<void> {
    const child = this.byUrl.get(url)!;
    if (isRunning(child)) await once(child, 'exit');
  }

  /**
   * Sends SIGTERM to the child with this URL, and waits without a timeout. With `crash`, the child instead kills itself
   * when it next acquires the lock of an event.
   */
  async end(url: string, { crash = false } = {}): Promise<void> {
    const child = this.byUrl.get(url)!;
    this.ending.add(child);
    const ended = this.ended(url);
    if (crash) child.send('crash');
    else child.kill('SIGTERM');
    await ended;
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    await Promise.all([...this.running].map((child) => stopChild(child, this.options.killTimeout)));
    process.off('exit', this.killAll);
  }
}

function isRunning({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode === null && signalCode === null;
}

async function stopChild(child: ChildProcess, killTimeout = 3_000): Promise<void> {
  if (!isRunning(child)) return;
  const ended = once(child, 'exit');
  child.kill('SIGTERM');
  const timer = setTimeout(() => child.kill('SIGKILL'), killTimeout);
  await ended;
  clearTimeout(timer);
}
