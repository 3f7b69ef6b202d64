import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';

export type LockKind = 'mutex' | 'read' | 'write';

export interface WorkerOptions {
  /** How long the process may be dead or unresponsive before it loses its locks, in ms. Default: 10,000. */
  readonly sessionTimeout?: number | undefined;
}

type Answer = readonly [word: string, ...rest: string[]];

/** A child process that acquires and releases locks of one library on command. It exits with the test process at the latest. */
export class LockWorker {
  /** Everything that the process has written to stderr. */
  stderr = '';
  private readonly child: ChildProcess;
  private readonly ended: Promise<unknown>;
  private readonly questions = new Map<string, { resolve(answer: Answer): void; reject(error: Error): void }>();
  private count = 0;

  private constructor([program = '', ...args]: readonly string[]) {
    this.child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] });
    this.ended = once(this.child, 'close');
    this.child.stdin!.on('error', () => {}); // the process has exited: the 'close' handler rejects pending requests
    this.child.stderr!.on('data', (data: Buffer) => (this.stderr += data.toString()));
    createInterface(this.child.stdout!).on('line', (line) => this.hear(line.split('\t') as unknown as Answer));
    this.child.on('close', () => {
      for (const { reject } of this.questions.values()) reject(this.end());
    });
  }

  /** Starts the process, and resolves when it has connected to ZooKeeper. */
  static async start(command: readonly string[]): Promise<LockWorker> {
    const worker = new LockWorker(command);
    await worker.answerTo('ready');
    return worker;
  }

  /** Resolves with the id to pass to `release`, or with `undefined` after `timeout` ms without the lock. Default: no timeout. */
  async acquire(kind: LockKind, path: string, timeout?: number): Promise<string | undefined> {
    const id = `${++this.count}`;
    const [word] = await this.ask('acquire', id, kind, path, ...(timeout === undefined ? [] : [`${timeout}`]));
    return word === 'acquired' ? id : undefined;
  }

  async release(id: string): Promise<void> {
    await this.ask('release', id);
  }

  /** Kills the process to simulate a crash. Its locks are released when its session times out. */
  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.ended;
  }

  /** Shuts the process down gracefully, which releases its locks. */
  async stop(): Promise<void> {
    this.child.stdin!.end();
    await this.ended;
  }

  private ask(...words: readonly [command: string, id: string, ...rest: string[]]): Promise<Answer> {
    const answer = this.answerTo(words[1]);
    this.child.stdin!.write(`${words.join('\t')}\n`);
    return answer;
  }

  private answerTo(id: string): Promise<Answer> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return Promise.reject(this.end());
    return new Promise((resolve, reject) => this.questions.set(id, { resolve, reject }));
  }

  private end(): Error {
    return new Error(`the worker has ended: ${this.stderr}`);
  }

  private hear([word, ...rest]: Answer): void {
    const [id = word, message] = rest;
    const question = this.questions.get(id);
    this.questions.delete(id);
    if (word === 'error') question?.reject(new Error(message));
    else question?.resolve([word, ...rest]);
  }
}
