/*
 * Keeps held locks through a restart or failover that loses them. It is the default, and sends nothing in between.
 *
 * 1. On each connection, the process sends nothing until INFO has shown whether the server is still the same.
 * 2. If it is another server, the process restores its locks there. The newer holder wins: see lua/recovery.ts.
 * 3. It then delays its own new locks for `RESTORE_TIME`, while the other processes restore theirs.
 *
 * This reduces the risk, but proves nothing: nobody waits for a process that stays away. `Membership` does.
 */
import { sleepUnref, systemClock } from '../../../core/runtime/clock';
import type { Batcher } from '../batcher';
import { type OwnRedisClient, statusOf } from '../connection/client';
import { isPermanent } from '../connection/failures';
import { type FailoverGate, NEEDS_ALL_LOCKS } from '../failover-gate';
import { fieldOf, infoInScript } from '../server-info';

/** How long a running process may need to reconnect and restore its locks, in ms: twice the longest `retryStrategy`. */
const RESTORE_TIME = 2_000;

/** The delay after a failed attempt to restore the locks, in ms. */
const RETRY_DELAY = 50;

/** A key that never exists, and that the documented ACL rule allows. */
const PROBE_KEY = '{nestlock:}:probe';

interface RestartDelaySettings {
  readonly request: Batcher['request'];
  /** Restores all locks of this process on the server. */
  readonly restoreLocks: () => Promise<unknown>;
  /** Called when the set of operations that may be sent changes. */
  readonly onChange: () => void;
}

export class RestartDelay implements FailoverGate {
  readonly blockReason = undefined;
  error: unknown;
  /** `restoring` allows only restoring locks, `delaying` everything except granting locks, and `open` everything. */
  #stage: 'restoring' | 'delaying' | 'open' = 'restoring';
  /** The server that has the locks of all running processes, if INFO has named it. */
  #server: string | undefined;
  /** The number of connections and connection attempts that have ended. */
  #disconnects = 0;
  #isClosing = false;

  constructor(
    private readonly client: OwnRedisClient,
    private readonly settings: RestartDelaySettings,
  ) {
    client.on('ready', () => void this.#onConnected());
    client.on('close', () => this.leave());

    const status = statusOf(client);
    if (status === 'ready') void this.#onConnected();
    else if (status === 'wait') client.connect().catch(() => undefined);
  }

  get isPrimary(): boolean {
    return this.#stage !== 'restoring';
  }

  get isDelaying(): boolean {
    return this.#stage === 'delaying';
  }

  admits(operation: string, _now: number, continuesLock: boolean): boolean {
    if (this.#stage === 'open') return true;
    if (this.#stage === 'delaying') return continuesLock || !NEEDS_ALL_LOCKS.has(operation);
    return operation === 'probe' || operation === 'reclaimStrictly';
  }

  /** Ends the delay, because the locks that were released during it have not passed to their waiters yet. */
  onClosing(): void {
    this.#isClosing = true;
    if (this.isDelaying) this.#enter('open');
  }

  leave(): void {
    this.#disconnects++;
    this.#stage = 'restoring';
  }

  async #onConnected(): Promise<void> {
    const disconnects = this.#disconnects;
    const isConnected = (): boolean => disconnects === this.#disconnects;

    const server = await this.#identify();
    if (!isConnected()) return;

    const isFirstAttempt = disconnects === 0;
    const isSameServer = server !== undefined && server === this.#server;
    if (isFirstAttempt || isSameServer) {
      this.#server = server;
      this.#enter('open');
      return;
    }

    this.#server = undefined;
    while (isConnected() && !(await this.#restore())) await sleepUnref(systemClock, RETRY_DELAY);
    if (!isConnected()) return;

    // A server that is loading its data runs no scripts, so it may not have named itself yet.
    const identified = server ?? this.#identify();
    if (!this.#isClosing) {
      this.#enter('delaying');
      await sleepUnref(systemClock, RESTORE_TIME);
    }
    if (!isConnected()) return;

    this.#enter('open');
    const restoredOn = await identified;
    if (isConnected()) this.#server = restoredOn;
  }

  /** Names the server's history of writes: `run_id` changes with each start, and `master_replid2` with a promotion. */
  async #identify(): Promise<string | undefined> {
    const info = await infoInScript(this.client, PROBE_KEY).then(String, () => '');
    const start = fieldOf(info, 'run_id');
    const promotion = fieldOf(info, 'master_replid2');
    return start && `${start} ${promotion}`;
  }

  /** Resolves with whether the locks are restored. */
  async #restore(): Promise<boolean> {
    try {
      await this.#probe();
      await this.settings.restoreLocks();
      this.error = undefined;
      return true;
    } catch (error) {
      this.error = (error as Error).cause;
      return false;
    }
  }

  /**
   * Resolves once the server accepts writes. Until then, no process can restore its locks, so the delay must not begin.
   * Also loads the script, which each of the following commands would otherwise send in full.
   */
  async #probe(): Promise<void> {
    try {
      await this.settings.request([PROBE_KEY], ['probe', '-']);
    } catch (error) {
      if (!isPermanent((error as Error).cause)) throw error;
    }
  }

  #enter(stage: 'delaying' | 'open'): void {
    if (stage === this.#stage) return;
    this.#stage = stage;
    this.settings.onChange();
  }
}
