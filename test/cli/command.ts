import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { until } from '../support/servers/until';
import { childEnv } from '../support/processes/child-env';

export const ROOT = join(__dirname, '../..');
/** The Node.js arguments that run the CLI from its source. */
export const MAIN = ['--require', './scripts/typescript.cjs', 'lib/cli/main.ts'];

/** The exit code of the CLI, its stdout (`out`) and its stderr (`told`). */
export interface Ended {
  readonly code: number | null;
  readonly out: string;
  readonly told: string;
}

/** The `nestlock` CLI in a child process. */
export class Command {
  out = '';
  told = '';
  readonly ended: Promise<Ended>;
  private readonly child: ChildProcessWithoutNullStreams;

  /** @param node - the binary and the arguments that start the CLI */
  constructor(args: readonly string[], env: NodeJS.ProcessEnv, [node, ...main] = [process.execPath, ...MAIN]) {
    this.child = spawn(node, [...main, ...args], { cwd: ROOT, env: childEnv(env) });
    this.child.stdout.on('data', (data: Buffer) => (this.out += data.toString()));
    this.child.stderr.on('data', (data: Buffer) => (this.told += data.toString()));
    this.ended = once(this.child, 'close').then(([code]) => ({ code, out: this.out, told: this.told }));
  }

  /** Waits until the CLI has printed the text to stdout or stderr. */
  async says(text: string): Promise<void> {
    await until(`the command to say "${text}"`, () => (this.out + this.told).includes(text), 30_000);
  }

  /** Writes to the CLI's stdin. */
  tell(text: string): void {
    this.child.stdin.write(text);
  }

  signal(name: NodeJS.Signals): void {
    this.child.kill(name);
  }
}
