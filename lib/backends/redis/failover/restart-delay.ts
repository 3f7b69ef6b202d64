/*
 * Keeps held locks through a restart or failover that loses them. It is the default, and sends nothing in between.
 *
 * 1. On each connection, the process sends nothing until INFO has shown whether the server is still the same.
 * 2. If it is another server, the process restores its locks there. The newer holder wins: see lua/recovery.ts.
 * 3. It then delays its own new locks for `RESTORE_TIME`, while the other processes restore theirs.
 *
 * This reduces the risk, but proves nothing: nobody waits for a process that stays away. `Membership` does.
 */
import { Alarm } from '../../../core/runtime/alarm';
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

/**
 * - `unknown`: the server has not answered on this connection. Nothing is sent.
 * - `restoring`: only the locks are restored.
 * - `failing`: the server has refused that, for example because it accepts no writes. Reads are sent too.
 * - `delaying`: everything is sent, except requests that grant a lock.
 * - `open`: everything is sent.
 */
type Stage = 'unknown' | 'restoring' | 'failing' | 'delaying' | 'open';

const RESTORES = new Set(['probe', 'reclaimStrictly']);
const READS = new Set(['inspect', 'recall']);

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
  #stage: Stage = 'unknown';
  /** The server that has the locks of this process, if INFO has named it. */
  #server: string | undefined;
  /** When the delay on that server ends, on the local clock. */
  #delayedUntil = -Infinity;
  /** Keeps the process alive, because a lock that is released during the delay passes to its waiter only afterwards. */
  readonly #alarm = new Alarm(systemClock);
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
    return this.#stage === 'delaying' || this.#stage === 'open';
  }

  get isDelaying(): boolean {
    return this.#stage === 'restoring' || this.#stage === 'delaying';
  }

  admits(operation: string, _now: number, continuesLock: boolean): boolean {
    switch (this.#stage) {
      case 'open':
        return true;
      case 'delaying':
        return continuesLock || !NEEDS_ALL_LOCKS.has(operation);
      case 'failing':
        return RESTORES.has(operation) || READS.has(operation);
      case 'restoring':
        return RESTORES.has(operation);
      case 'unknown':
        return false;
    }
  }

  /** Ends the delay, so that the locks that were released during it pass to their waiters. */
  onClosing(): void {
    this.#isClosing = true;
    if (this.#stage === 'delaying') this.#openAfterDelay();
  }

  leave(): void {
    this.#disconnects++;
    this.#stage = 'unknown';
    this.#alarm.stop();
  }

  async #onConnected(): Promise<void> {
    const disconnects = this.#disconnects;
    const isConnected = (): boolean => disconnects === this.#disconnects;

    let server = await this.#identify();
    if (!isConnected()) return;

    const isFirstAttempt = disconnects === 0;
    const isSameServer = server !== undefined && server === this.#server;
    if (!isFirstAttempt && !isSameServer) {
      this.#server = undefined;
      await this.#restore(isConnected);
      // A server that is loading its data runs no scripts, so it may not have named itself yet.
      if (isConnected()) server ??= await this.#identify();
      if (!isConnected()) return;

      this.#delayedUntil = systemClock.now() + RESTORE_TIME;
    }

    this.#server = server;
    this.#openAfterDelay();
  }

  #openAfterDelay(): void {
    const left = this.#isClosing ? 0 : this.#delayedUntil - systemClock.now();
    if (left > 0) {
      this.#alarm.set(left, () => this.#enter('open'));
      this.#enter('delaying');
    } else {
      this.#alarm.stop();
      this.#enter('open');
    }
  }

  /** Names the server's history of writes: `run_id` changes with each start, and `master_replid2` with a promotion. */
  async #identify(): Promise<string | undefined> {
    const info = await infoInScript(this.client, PROBE_KEY).then(String, () => '');
    const start = fieldOf(info, 'run_id');
    const promotion = fieldOf(info, 'master_replid2');
    return start && `${start} ${promotion}`;
  }

  /** Restores the locks. Retries until that has succeeded, or the connection has ended. */
  async #restore(isConnected: () => boolean): Promise<void> {
    this.#enter('restoring');
    while (isConnected()) {
      try {
        await this.#probe();
        if (!isConnected()) return;

        this.#enter('restoring');
        await this.settings.restoreLocks();
        this.error = undefined;
        return;
      } catch (error) {
        if (!isConnected()) return;
        this.error = (error as Error).cause;
        this.#enter('failing');
      }
      await sleepUnref(systemClock, RETRY_DELAY);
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

  #enter(stage: Stage): void {
    if (stage === this.#stage) return;
    this.#stage = stage;
    this.settings.onChange();
  }
}
