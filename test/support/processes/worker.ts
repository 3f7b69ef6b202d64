import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { LockServiceOptions } from '../../../lib/core/options';
import type { BackendChoice } from './backend-choice';
import { spawnScript } from './spawn';
import type { Commands } from './worker.fixture';

interface Answer {
  readonly id?: number;
  readonly value?: unknown;
  readonly error?: { readonly kind: string; readonly message: string };
  readonly warning?: string;
}

interface PendingRequest {
  resolve(value: unknown): void;
  reject(error: Error): void;
}

/** Controls a LockService in a child process. See worker.fixture.ts for the commands. */
export class Worker {
  readonly warnings: string[] = [];
  /** The child's uncaught exceptions, unhandled rejections and stderr output. */
  readonly uncaught: string[] = [];
  private readonly child: ChildProcess;
  private readonly pending = new Map<number, PendingRequest>();
  private readonly ended: Promise<unknown>;
  private count = 0;

  private constructor(
    backend: BackendChoice,
    options: LockServiceOptions,
    more: NodeJS.ProcessEnv,
    before: readonly string[],
  ) {
    const args = [JSON.stringify([backend, options])];
    this.child = spawnScript(join(__dirname, 'worker.fixture.ts'), args, more, [], before);
    this.ended = once(this.child, 'exit');
    this.child.stderr!.on('data', (data: Buffer) => {
      // Ignore the warning that mysql2 prints when MySQL sends an error packet before closing an idle connection.
      const text = data.toString().replace(/^Warning: got packets out of order.*\n/gm, '');
      if (text !== '') this.uncaught.push(text);
    });
    this.child.on('message', (answer: Answer) => this.onMessage(answer));
    this.child.on('exit', () => {
      for (const { reject } of this.pending.values()) reject(new Error('the process has ended'));
    });
  }

  /**
   * @param env - additional environment variables
   * @param before - a command prefix, such as `nsenter` with its arguments
   */
  static async start(
    backend: BackendChoice,
    options: LockServiceOptions,
    env: NodeJS.ProcessEnv = {},
    before: readonly string[] = [],
  ): Promise<Worker> {
    const worker = new Worker(backend, options, env, before);
    await worker.replyTo(0);
    return worker;
  }

  ask<Name extends keyof Commands>(name: Name, ...args: Parameters<Commands[Name]>): ReturnType<Commands[Name]> {
    const id = ++this.count;
    const answer = this.replyTo(id);
    answer.catch(() => undefined);
    this.child.send({ id, name, args });
    return answer as ReturnType<Commands[Name]>;
  }

  /** Sends a signal to the child process, such as `SIGSTOP` or `SIGCONT`. */
  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.ended;
  }

  /** Makes the child process exit without calling `close`. Resolves with the exit code. */
  async exit(): Promise<number | null> {
    void this.ask('exit');
    await this.ended;
    return this.child.exitCode;
  }

  /** Closes the service and waits for the child to exit by itself. After 30 s, kills the child and records that in `uncaught`. */
  async close(): Promise<void> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return;
    this.child.kill('SIGCONT');
    void this.ask('close');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), 30_000);
    await this.ended;
    clearTimeout(timer);
    if (this.child.signalCode !== null) this.uncaught.push('it did not end by itself');
  }

  private replyTo(id: number): Promise<unknown> {
    return new Promise((resolve, reject) => this.pending.set(id, { resolve, reject }));
  }

  private onMessage({ id, value, error, warning, ...uncaught }: Answer): void {
    if (warning !== undefined) this.warnings.push(warning);
    if (id === undefined) {
      if (warning === undefined) this.uncaught.push(JSON.stringify(uncaught));
      return;
    }
    const request = this.pending.get(id);
    this.pending.delete(id);
    if (error) request?.reject(Object.assign(new Error(error.message), { name: error.kind }));
    else request?.resolve(value);
  }
}
