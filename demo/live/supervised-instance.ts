import { setTimeout as sleep } from 'node:timers/promises';
import type { ChildProcesses } from '../fleet/child-processes';

/** The delay before an exited process is restarted, in ms. An orchestrator has a similar delay. */
const BACK_OFF = 3_000;

/** Runs one instance of the shop, and restarts the process whenever it exits. */
export class SupervisedInstance {
  state: 'starting' | 'running' | 'down' = 'starting';
  /** The URL of the current process. */
  url = '';

  constructor(
    readonly name: string,
    private readonly children: ChildProcesses,
  ) {}

  /** Keeps a process running until the signal aborts. Resolves when the first process is listening. */
  async start(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<void> {
    this.state = 'starting';
    try {
      this.url = await this.children.start('app.process.js', { env: { ...env, POD_NAME: this.name } });
      this.state = 'running';
      void this.children.ended(this.url).then(() => this.#restart(env, signal));
    } catch {
      // Retry a failed start. The error is not logged here, because the child process has already printed it.
      await this.#restart(env, signal);
    }
  }

  async #restart(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<void> {
    this.state = 'down';
    await sleep(BACK_OFF, undefined, { signal }).catch(() => {});
    if (!signal.aborted) await this.start(env, signal);
  }

  /** Kills the process as soon as it holds the lock of an event. Resolves when the process has exited. */
  killWithLock(): Promise<void> {
    return this.children.end(this.url, { crash: true });
  }
}
