import { type Claim, holderPrefixOf, type Grant, type Holding, type LockBackend } from '../../core/backend';
import { type LockState, type Loss, provableUntil, type Recollection, type ReleaseAnswer } from '../../core/backend';
import { Alarm } from '../../core/runtime/alarm';
import { epochMicros, systemClock } from '../../core/runtime/clock';
import { LockConfigError, LockLostError } from '../../core/errors';
import type { LockStore } from '../kit/connecting-backend';
import { PendingClaim } from '../kit/pending-claim';
import { renewalAnswers } from '../kit/renewals';
import { type Entry, keyOf, nameOf } from './entry';
import { LockFile } from './lock-file';
import { Sweeper } from './sweeper';
import { WakeFile } from './wake-file';

/**
 * Poll intervals, in ms. The first waiter polls to detect a holder that has exited.
 * The others poll to detect a dead first waiter.
 */
const POLL_INTERVAL = { first: 50, others: 400 };
/**
 * A process that waits for more keys than this only polls.
 * It ignores wake-ups, since each rereads all those keys, which takes 1 ms.
 */
const MAX_KEYS_FOR_WAKEUPS = 100;
/** How many locks `list` reads at once. */
const PAGE = 100;
/**
 * How many expired rows are deleted at each write to the table `done`, which records the completed runs of `once()`.
 */
const PURGE = 10;

/** A lock request that has not been granted yet. */
interface Attempt {
  readonly claim: Claim;
  readonly pending: PendingClaim;
}

interface SqliteGrant extends Grant {
  readonly claim: Claim;
  hasWaiters?: boolean;
}

/**
 * Keeps locks in a SQLite file. Any change to an entry grants a free lock to the next waiter, or wakes that
 * waiter's process.
 */
export class SqliteStore implements LockStore {
  readonly place: string;
  readonly #file: LockFile;
  readonly #wakeFile: WakeFile;
  readonly #sweeper = new Sweeper(() => this.list(''));
  /** This process's claims that are queued in the file, by key and holder ID. */
  readonly #waiting = new Map<string, Map<string, Attempt>>();
  /** The loss listeners to call if the file is replaced, by holder ID. */
  readonly #listeners = new Map<string, (loss: Loss) => void>();
  readonly #alarm = new Alarm(systemClock);
  /** The keys for which `#poll` has a write pending. */
  readonly #polling = new Set<string>();
  readonly #onSignal = (): void => {
    if (this.#waiting.size <= MAX_KEYS_FOR_WAKEUPS) this.#poll();
  };

  /**
   * @param file - the path of the file, with symbolic links resolved
   * @param owner - the process whose exit releases the locks. If omitted, locks last for their `ttl`
   * @param warning - returns a warning about the file's location, if any, for `check` to report
   */
  constructor(
    file: string,
    commandTimeout: number,
    private readonly owner?: string,
    private readonly warning?: () => string | undefined,
  ) {
    this.place = `the file ${file}`;
    this.#wakeFile = new WakeFile(file);
    this.#file = new LockFile(file, commandTimeout, {
      onWrite: (entry) => {
        this.#advance(entry);
        this.#sweeper.count(entry);
      },
      onSignal: this.#onSignal,
      onReplaced: () => this.#listeners.forEach((listener) => listener({ reason: 'stolen' })),
    });
  }

  async check(): Promise<string | undefined> {
    try {
      await this.#file.write(() => this.#reserveTokens(0)); // verifies that the file is writable
      this.#sweeper.sweep();
      this.#wakeFile.sweep();
      return this.warning?.();
    } catch (error) {
      if (error instanceof LockConfigError) throw error;
      return (
        'The locks are not available yet: until they are, ' +
        `each fails with LockUnavailableError. ${(error as Error).message}`
      );
    }
  }

  acquire(claim: Claim): Promise<Grant | null> {
    const { key, holder, wait } = claim;
    const pending = new PendingClaim(claim, () => void this.#leave(claim));
    const attempt = { claim, pending };

    const step = (): void => {
      if (pending.isSettled) return;

      const entry = this.#file.entry(key);
      const isHolder = entry.holders.has(holder);
      if (!isHolder) entry.join(claim, this.#wakeFile.id);

      if (isHolder || entry.next?.id === holder) {
        this.#grantTo(attempt, entry);
      } else if (wait) {
        this.#startWaiting(attempt, entry);
      } else {
        entry.leave(holder);
      }
    };

    this.#file.write(step).then(
      () => {
        if (!wait) pending.resolve(null);
        if (!pending.isSettled) claim.contended();
      },
      (error: unknown) => this.#refuse(attempt, error),
    );
    return pending.result;
  }

  renew(grants: readonly Grant[]): ReturnType<LockBackend['renew']> {
    const renewals = (grants as readonly SqliteGrant[]).map((grant) =>
      this.#file.write(() => {
        const { key, holder, ttl } = grant.claim;
        const entry = this.#file.entry(key);
        const held = entry.holders.get(holder);
        if (!held) return null;

        grant.hasWaiters = entry.queue.size > 0;
        held.since = entry.now;
        held.until = Math.max(held.until, entry.now + ttl);
        return provableUntil(entry.readAt, ttl);
      }),
    );
    return renewalAnswers(renewals);
  }

  resume(claim: Claim): Promise<Grant | null> {
    const { key, holder, from, fence } = claim;
    const isPrevious = (id: string): boolean =>
      from === undefined ? holderPrefixOf(id) === holderPrefixOf(holder) : id === from;

    return this.#file.write(() => {
      const entry = this.#file.entry(key);
      const previous = [...entry.holders.values()].find(({ id }) => isPrevious(id));
      if (!previous) return null;

      const isSame = previous.id === holder;
      const isOutdated = !isSame && fence !== undefined && fence <= previous.token;
      if (isOutdated) return null;

      entry.leave(previous.id);
      // Passing `fence` keeps later tokens above it.
      const next = this.#reserveTokens(1, fence === undefined ? undefined : Number(fence));
      const token = isSame ? previous.token : Number(fence ?? next);
      return this.#hold(claim, entry, token);
    });
  }

  free(key: string): Promise<boolean> {
    return this.#file.write(() => {
      const entry = this.#file.entry(key);
      const holders = [...entry.holders.keys()];
      for (const id of holders) entry.leave(id);
      return holders.length > 0;
    });
  }

  inspect(key: string): Promise<LockState> {
    return this.#file.write(() => this.#file.entry(key).state);
  }

  /** Lists the locks in use. Also deletes the rows of expired locks, as every operation on a key does. */
  async *list(prefix: string): ReturnType<NonNullable<LockBackend['list']>> {
    const sql = `SELECT key FROM lock WHERE key >= ? AND key <> ? ORDER BY key LIMIT ${PAGE}`;
    const start = nameOf(prefix);

    let last = '';
    for (;;) {
      const page = await this.#file.write(() => {
        const rows = this.#file.sql(sql).all(last || start, last) as { key: string }[];
        const keys = rows.filter(({ key }) => key.startsWith(start)).map(({ key }) => keyOf(key));
        return keys.map((key) => ({ key, ...this.#file.entry(key).state }));
      });
      yield* page.filter(({ holders, waiters }) => holders.length + waiters > 0);

      if (page.length < PAGE) return;
      last = nameOf(page.at(-1)!.key);
    }
  }

  recall(key: string): Promise<Recollection> {
    return this.#file.write(() => {
      const now = epochMicros() / 1_000;
      const done = this.#file.sql('SELECT began FROM done WHERE key = ? AND until > ?').get(nameOf(key), now);
      return { now, began: (done as { began: number } | undefined)?.began };
    });
  }

  async remember(key: string, { began, ms }: { began: number; ms: number }, holding: Holding): Promise<void> {
    // If another backend wraps this one, the grant is not a `SqliteGrant` and has no `claim`, so the check for a lost
    // lock is skipped.
    const { claim } = ('grant' in holding ? holding.grant : {}) as Partial<SqliteGrant>;

    await this.#file.write(() => {
      const isLost = claim && !this.#file.entry(claim.key).holders.has(claim.holder);
      if (isLost) throw new LockLostError(key, { reason: 'stolen' });

      const now = epochMicros() / 1_000;
      const purge = `DELETE FROM done WHERE key IN (SELECT key FROM done WHERE until < ? LIMIT ${PURGE})`;
      this.#file.sql(purge).run(now);

      const upsert =
        'INSERT INTO done VALUES (?, ?, ?) ' +
        'ON CONFLICT DO UPDATE SET began = max(began, excluded.began), until = excluded.until';
      this.#file.sql(upsert).run(nameOf(key), began, now + ms);
    });
    await this.#file.sync();
  }

  async forget(key: string): Promise<boolean> {
    const sql = 'DELETE FROM done WHERE key = ? AND until > ?';
    const { changes } = await this.#file.write(() => this.#file.sql(sql).run(nameOf(key), epochMicros() / 1_000));
    await this.#file.sync();
    return changes > 0;
  }

  async close(): Promise<void> {
    const waiting = [...this.#waiting.values()].flatMap((attempts) => [...attempts.values()]);
    await Promise.all(waiting.map(({ claim }) => this.#leave(claim)));
    await this.#sweeper.stop();
    await this.#file.close();
    this.#alarm.stop();
    this.#wakeFile.close();
  }

  /** Records that this process waits for the lock, and schedules a poll. */
  #startWaiting(attempt: Attempt, entry: Entry): void {
    const { key, holder } = attempt.claim;
    if (this.#waiting.size === 0) this.#alarm.stop(); // the scheduled poll belongs to an earlier wait
    this.#schedulePoll(entry.first?.id === holder);

    const attempts = this.#waiting.getOrInsertComputed(key, () => new Map());
    attempts.set(holder, attempt);
  }

  /** Grants a free lock to the next waiters if they are in this process. Otherwise wakes the next waiter's process. */
  #advance(entry: Entry): void {
    const waiting = this.#waiting.get(entry.key);
    // Requeue this process's waiters if they were dropped from the queue for not acquiring a free lock in time.
    waiting?.forEach(({ claim }, id) => {
      if (!entry.holders.has(id)) entry.join(claim, this.#wakeFile.id);
    });

    for (let next = entry.next; next; next = entry.next) {
      const attempt = waiting?.get(next.id);
      if (!attempt) {
        if (entry.open === undefined) this.#file.afterCommit(() => this.#wakeFile.wake(next.wake));
        break;
      }
      this.#grantTo(attempt, entry);
    }
  }

  #grantTo({ claim, pending }: Attempt, entry: Entry): void {
    const token = this.#reserveTokens(claim.fences);
    const grant = this.#hold(claim, entry, token, this.owner);
    this.#file.afterCommit(() => {
      this.#forget(claim);
      const isAccepted = pending.resolve(grant);
      if (!isAccepted) void this.#leave(claim);
    });
  }

  /**
   * Adds the claim to the entry as a holder, and returns its grant.
   * @param token - the highest of the fencing tokens that were reserved for this grant
   * @param owner - the process whose exit releases the lock, if any
   */
  #hold(claim: Claim, entry: Entry, token: number, owner?: string): SqliteGrant {
    const { holder, ttl, fences, minHold = 0 } = claim;
    entry.hold(claim, token, minHold, owner);
    this.#listeners.delete(holder);

    let released: ReturnType<Grant['release']> | undefined;
    return {
      claim,
      fences,
      fence: BigInt(token - fences + 1),
      validUntil: provableUntil(entry.readAt, ttl),
      keptUntil: entry.readAt + minHold,
      whenLost: (listener) => {
        this.#listeners.set(holder, listener);
      },
      release: () => {
        released ??= this.#release(claim);
        return released;
      },
    };
  }

  async #release({ key, holder, ttl }: Claim): Promise<ReleaseAnswer> {
    this.#listeners.delete(holder);
    const wasHeld = await this.#file.write(() => this.#file.entry(key).leave(holder), ttl);
    return wasHeld ? 'released' : 'lost';
  }

  /**
   * Reserves `count` fencing tokens and returns the last.
   * Tokens start at the current time, so they increase even if the file is deleted.
   */
  #reserveTokens(count: number, atLeast = epochMicros()): number {
    const sql = "UPDATE lock SET entry = max(entry, ?) + ? WHERE key = '' RETURNING entry";
    return (this.#file.sql(sql).get(atLeast, count) as { entry: number }).entry;
  }

  async #leave(claim: Claim): Promise<void> {
    this.#forget(claim);
    await this.#release(claim).catch(() => undefined);
  }

  #refuse({ claim, pending }: Attempt, error: unknown): void {
    this.#forget(claim);
    pending.reject(error);
  }

  #forget({ key, holder }: Claim): void {
    const attempts = this.#waiting.get(key);
    attempts?.delete(holder);
    if (attempts?.size === 0) this.#waiting.delete(key);
  }

  /**
   * Watches this process's `WakeFile`, recreating it if another process has deleted it.
   * Also schedules a poll in case no wake-up arrives.
   */
  #schedulePoll(isFirst: boolean): void {
    this.#wakeFile.open(this.#onSignal);
    this.#alarm.setBy(systemClock.now() + (isFirst ? POLL_INTERVAL.first : POLL_INTERVAL.others), this.#onAlarm);
  }

  readonly #onAlarm = (): void => {
    if (this.#waiting.size === 0) {
      this.#wakeFile.close();
      return;
    }

    this.#schedulePoll(false);
    this.#poll();
  };

  /**
   * Retries the waiting lock requests. Writes to the file only if a lock can be granted or a request has lost its
   * queue position.
   */
  #poll(): void {
    for (const [key, attempts] of this.#waiting) {
      if (this.#polling.has(key) || this.#mustWait(key, attempts)) continue;

      this.#polling.add(key);
      void this.#file
        .write(() => this.#file.entry(key))
        .catch((error: unknown) => {
          for (const attempt of [...attempts.values()]) this.#refuse(attempt, error);
        })
        .then(() => this.#polling.delete(key));
    }
  }

  /** Checks that no waiter can take the lock now, and that all of this process's claims are still queued. */
  #mustWait(key: string, attempts: ReadonlyMap<string, Attempt>): boolean {
    try {
      const { first, next, queue } = this.#file.read(key);
      if (first && attempts.has(first.id)) this.#schedulePoll(true);
      if (next !== undefined) return false;

      const ownIds = [...attempts.keys()];
      return ownIds.every((id) => queue.has(id));
    } catch {
      return false; // `#poll` then attempts a write, which reports the error
    }
  }
}
