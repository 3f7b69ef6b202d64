import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { processTree, isGone } from '../support/servers/process-tree';
import { until } from '../support/servers/until';
import { childEnv } from '../support/processes/child-env';

const root = join(__dirname, '../..');
const main = join(root, 'dist-sample/demo/live/main.js');

/**
 * The time allowed for a shutdown, in ms. A shutdown usually takes under 2 s, but can take longer on a busy machine.
 * The limit makes a test fail if an open browser page prevents the server from exiting.
 */
const EXIT_TIMEOUT = 30_000;

/** Runs the server of `npm start` in a child process. */
export class LiveServer {
  output = '';
  readonly #child: ChildProcess;
  /** The folder for the server's temporary files, which the server cannot remove after SIGKILL. */
  readonly #folder = mkdtempSync(join(tmpdir(), 'nestlock-start-'));

  constructor(readonly port: number) {
    if (!existsSync(main)) throw new Error('The demo is not built. Run: npm run build:sample');
    const env = childEnv({ HOST: undefined, PORT: String(port), TMPDIR: this.#folder });
    this.#child = spawn(process.execPath, [main], { cwd: root, env, stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.#child.stdout!, this.#child.stderr!]) {
      stream.on('data', (chunk: Buffer) => (this.output += chunk.toString()));
    }
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  /** Resolves when the page can be opened. */
  async ready(): Promise<this> {
    await until('the address in the output', () => this.output.includes(this.url));
    return this;
  }

  /** Returns the process IDs of the shop instances. */
  instances(): number[] {
    return processTree(this.#child.pid!).slice(1);
  }

  /** Sends the signal, and resolves when the server and all instances have exited. */
  async end(signal: NodeJS.Signals): Promise<void> {
    const instances = this.instances();
    this.#child.kill(signal);
    await until('its end', () => this.#hasEnded, EXIT_TIMEOUT);
    await until('the end of all its processes', () => instances.every(isGone), EXIT_TIMEOUT);
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Resolves with the server's exit code. */
  async ended(): Promise<number | null> {
    if (!this.#hasEnded) await once(this.#child, 'exit');
    rmSync(this.#folder, { recursive: true, force: true });
    return this.#child.exitCode;
  }

  get #hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }
}
