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
import { type OwnRedisClient, statusOf } from '../connection/client';
import { isTemporary } from '../connection/failures';
import type { FailoverGate } from '../failover-gate';
import type { Effect } from '../operations';
import { SCRIPT } from '../script';
import { fieldOf, infoInScript } from '../server-info';

/** How long a running process may need to reconnect and restore its locks, in ms: twice the longest `retryStrategy`. */
const RESTORE_TIME = 2_000;

/** The delay after a failed attempt to restore the locks, in ms. */
const RETRY_DELAY = 100;

/** A key that never exists, and that the documented ACL rule allows. */
const PROBE_KEY = '{nestlock:}:probe';

/**
 * - `unknown`: the server has not shown yet that it is the same, or accepts writes. Nothing is sent.
 * - `restoring`: only the locks are restored.
 * - `failing`: the server accepts no writes yet. Reads are sent too.
 * - `delaying`: everything is sent, except requests that grant a lock.
 * - `open`: everything is sent.
 */
type Stage = 'unknown' | 'restoring' | 'failing' | 'delaying' | 'open';

interface RestartDelaySettings {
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
  readonly #alarm = new Alarm(systemClock).unref();
  /** The number of connections and connection attempts that have ended. */
  #disconnects = 0;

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

  admits(effect: Effect, _now: number, continuesLock: boolean): boolean {
    switch (this.#stage) {
      case 'open':
        return true;
      case 'delaying':
        return continuesLock || effect !== 'grants';
      case 'failing':
        return effect === 'restores' || effect === 'reads';
      case 'restoring':
        return effect === 'restores';
      case 'unknown':
        return false;
    }
  }

  leave(): void {
    this.#disconnects++;
    this.#stage = 'unknown';
    this.#alarm.stop();
  }

  /** Does nothing: only a new connection counts as a possible restart. */
  onUnknownError(): void {}

  /** Does nothing: restoring the locks works on several shards too. */
  onSeveralShards(): void {}

  async #onConnected(): Promise<void> {
    const disconnects = this.#disconnects;
    const isConnected = (): boolean => disconnects === this.#disconnects;

    let server = await this.#identify();
    if (!isConnected()) return;

    // A process that has found the server down or loading its data knows of the restart.
    const isFirstAttempt = disconnects === 0 && this.error === undefined;
    const isSameServer = server !== undefined && server === this.#server;
    if (!isFirstAttempt && !isSameServer) {
      this.#server = undefined;
      await this.#restore(isConnected);
      // A server that is loading its data runs no scripts, so it may not have named itself yet.
      if (isConnected()) server ??= await this.#identify();
      if (!isConnected()) return;

      this.error = undefined;
      this.#delayedUntil = systemClock.now() + RESTORE_TIME;
    }

    this.#server = server;
    this.#openAfterDelay();
  }

  #openAfterDelay(): void {
    const left = this.#delayedUntil - systemClock.now();
    if (left > 0) {
      this.#alarm.set(left, () => this.#enter('open'));
      this.#enter('delaying');
    } else {
      this.#enter('open');
    }
  }

  /** Names the server's history of writes: `run_id` changes with each start, and `master_replid2` with a promotion. */
  async #identify(): Promise<string | undefined> {
    let info = '';
    try {
      info = String(await infoInScript(this.client, PROBE_KEY));
      this.error = undefined;
    } catch (error) {
      this.error = isTemporary(error) ? error : undefined;
    }

    const start = fieldOf(info, 'run_id');
    const promotion = fieldOf(info, 'master_replid2');
    return start && `${start} ${promotion}`;
  }

  /** Restores the locks. Retries while the server is known to accept no writes yet, or does not answer in time. */
  async #restore(isConnected: () => boolean): Promise<void> {
    while (isConnected()) {
      const refusal = await this.#probe();
      if (!isConnected()) return;

      if (!refusal) {
        this.#enter('restoring');
        const isDone = await this.settings.restoreLocks().then(() => true, isPartialFailure);
        if (isDone || !isConnected()) return;
      }

      this.error = refusal;
      this.#enter('failing');
      await sleepUnref(systemClock, RETRY_DELAY);
    }
  }

  /**
   * Resolves with an error if the server accepts no writes yet. Until then, no process can restore its locks, so the
   * delay must not begin. Also loads the script, which each of the following commands would otherwise send in full.
   */
  async #probe(): Promise<unknown> {
    const reply = await this.client.eval(SCRIPT, 1, PROBE_KEY, 'probe', '-').catch((error: unknown) => error);
    const [answer] = [reply].flat();
    return isTemporary(answer) ? answer : undefined;
  }

  #enter(stage: Stage): void {
    if (stage === this.#stage) return;
    this.#stage = stage;
    this.settings.onChange();
  }
}

/**
 * Checks for an unknown error, with which a proxy may report that one of its shards is down.
 * Waiting for that shard would stop the locks on all others.
 */
function isPartialFailure({ cause }: Error): boolean {
  return cause !== undefined && !isTemporary(cause);
}
