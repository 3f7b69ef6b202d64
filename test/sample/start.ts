import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { processTree, isGone } from '../support/servers/process-tree';
import { until } from '../support/servers/until';
import { childEnv } from '../support/processes/child-env';

const root = join(__dirname, '../..');
const main = join(root, 'dist-sample/sample-app/main.js');

/** It ends within 2 s, in ms. A busy machine may take longer, but an open page once kept it alive for minutes. */
const SOON = 30_000;

/** What `npm start` runs. */
export class Started {
  output = '';
  readonly #child: ChildProcess;
  /** For its temporary files, which it cannot remove when it is killed. */
  readonly #folder = mkdtempSync(join(tmpdir(), 'nestlock-start-'));

  constructor(readonly port: number) {
    if (!existsSync(main)) throw new Error('The sample app is not built. Run: npm run build:sample');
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

  /** Its processes of the shop. */
  instances(): number[] {
    return processTree(this.#child.pid!).slice(1);
  }

  /** Resolves when all its processes have ended. */
  async end(signal: NodeJS.Signals): Promise<void> {
    const instances = this.instances();
    this.#child.kill(signal);
    await until('its end', () => this.#hasEnded, SOON);
    await until('the end of all its processes', () => instances.every(isGone), SOON);
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Resolves with its exit code. */
  async ended(): Promise<number | null> {
    if (!this.#hasEnded) await once(this.#child, 'exit');
    rmSync(this.#folder, { recursive: true, force: true });
    return this.#child.exitCode;
  }

  get #hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }
}
