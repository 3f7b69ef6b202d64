import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { until } from '../support/servers/until';
import { childEnv } from '../support/processes/child-env';

export const ROOT = join(__dirname, '../..');
/** The Node.js arguments that run the CLI from its source. */
export const MAIN = ['--require', './scripts/typescript.cjs', 'lib/cli/main.ts'];

/** The exit code and the output of a CLI process. */
export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** The `nestlock` CLI in a child process. */
export class Command {
  stdout = '';
  stderr = '';
  readonly ended: Promise<CliResult>;
  private readonly child: ChildProcessWithoutNullStreams;
  private hasEnded = false;

  /** @param node - the binary and the arguments that start the CLI */
  constructor(args: readonly string[], env: NodeJS.ProcessEnv, [node, ...main] = [process.execPath, ...MAIN]) {
    this.child = spawn(node, [...main, ...args], { cwd: ROOT, env: childEnv(env) });
    this.child.stdout.on('data', (data: Buffer) => (this.stdout += data.toString()));
    this.child.stderr.on('data', (data: Buffer) => (this.stderr += data.toString()));
    this.child.once('close', () => (this.hasEnded = true));
    this.ended = once(this.child, 'close').then(([code]) => ({ code, stdout: this.stdout, stderr: this.stderr }));
  }

  /** Waits until the CLI has printed the text to stdout or stderr. @throws Error with its stderr, if the CLI exits first */
  async waitForOutput(text: string): Promise<void> {
    const hasPrinted = (): boolean => (this.stdout + this.stderr).includes(text);
    await until(`the command to say "${text}"`, () => hasPrinted() || this.hasEnded, 30_000);
    if (!hasPrinted()) throw new Error(`The CLI exited without printing "${text}". Its stderr: ${this.stderr}`);
  }

  /** Writes to the CLI's stdin. */
  writeStdin(text: string): void {
    this.child.stdin.write(text);
  }

  signal(name: NodeJS.Signals): void {
    this.child.kill(name);
  }
}
