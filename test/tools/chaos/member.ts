import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { spawnScript } from '../../support/processes/spawn';
import type { Order, Plan } from './plan';
import type { Access, Registers } from './registers';

/** Expected stderr output: Node.js warnings, which the member reports over IPC, and stack frames. */
const EXPECTED = /Warning: |--trace-warnings|^ {4}at /;
/** The start of the line that ioredis prints for an error without a listener, as on its own Sentinel connections. */
const UNHANDLED_ERROR = '[ioredis] Unhandled error event';
/** How long a member may take to exit, in ms. Its callers first finish waiting for their locks. */
const END_TIMEOUT = 60_000;

/** A child process of a chaos run, in which several concurrent tasks acquire locks. */
export class Member {
  readonly name: string;
  /** Uncaught errors, unexpected output and unexpected exits. */
  readonly complaints: string[] = [];
  /** Resolves when the callers have started, or the process has exited. */
  readonly ready: Promise<unknown>;
  private readonly child: ChildProcess;
  private readonly ended: Promise<unknown>;

  /** @param commandPrefix - the prefix of the member's command line */
  constructor(plan: Plan, registers: Registers, env: NodeJS.ProcessEnv, commandPrefix: readonly string[] = []) {
    this.name = plan.member;
    this.child = spawnScript(join(__dirname, 'member.fixture.ts'), [JSON.stringify(plan)], env, [], commandPrefix);
    this.ended = once(this.child, 'close'); // unlike 'exit', waits until all output has been read
    this.ready = Promise.race([once(this.child, 'message'), this.ended]);
    this.child.stderr!.on('data', (data: Buffer) => this.complaints.push(...unexpectedLines(data.toString(), plan)));
    this.child.on('message', ({ nr, request, uncaught }: { nr: number; request?: Access; uncaught?: string }) => {
      if (uncaught !== undefined) this.complaints.push(uncaught);
      if (request) this.send({ nr, value: registers.access(request) });
    });
  }

  get isAlive(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  order(order: Order): void {
    this.send(order);
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  async kill(): Promise<void> {
    if (!this.isAlive) this.complaints.push(`it had ended by itself: ${this.child.exitCode ?? this.child.signalCode}`);
    this.child.kill('SIGKILL');
    await this.ended;
  }

  /** Tells the callers to finish. The process must then exit on its own. */
  async end(): Promise<void> {
    if (this.isAlive) this.order({ order: 'end' });
    const timer = setTimeout(() => {
      this.complaints.push('it did not end by itself');
      this.child.kill('SIGKILL');
    }, END_TIMEOUT);
    if (this.isAlive) await this.ended;
    clearTimeout(timer);
    if (this.child.exitCode !== 0)
      this.complaints.push(`it ended with ${this.child.exitCode ?? this.child.signalCode}`);
  }

  private send(message: Order | { nr: number; value: number | undefined }): void {
    // Ignore send errors, because the member may be killed at any moment.
    if (this.child.connected) this.child.send(message, () => undefined);
  }
}

/** Returns the lines of a member's stderr that are violations. */
export function unexpectedLines(output: string, { backend }: Pick<Plan, 'backend'>): string[] {
  const usesSentinel = 'sentinels' in backend[1];
  const isExpected = (line: string): boolean =>
    line.trim() === '' || EXPECTED.test(line) || (usesSentinel && line.startsWith(UNHANDLED_ERROR));
  return output.split('\n').filter((line) => !isExpected(line));
}
