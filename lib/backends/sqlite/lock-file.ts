import { type FSWatcher, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { machineNow, setImmediate, sleep, systemClock } from '../../core/runtime/clock';
import { LockConfigError, LockLostError } from '../../core/errors';
import { messageOf, unavailable } from '../kit/unavailable';
import { openDatabase } from './database';
import { Entry, nameOf } from './entry';
import { touch, tryTo, watchFile } from './wake-file';

/**
 * How many times a transaction is tried without a pause while another process is writing.
 * That write takes only microseconds.
 */
const MAX_ATTEMPTS = 6;
/** The pause before the next attempt, in ms: when the file is still busy, and after any other error. */
const PAUSE = { busy: 1, fault: 50 };
/**
 * After writing for this many ms in one event loop iteration, yield before the next transaction, so that timers and
 * sockets are served.
 */
const YIELD_AFTER = 5;
/**
 * The maximum number of operations (steps) per transaction.
 * Further steps on the same key are not counted, since they cost no extra write.
 */
const BATCH = 200;
/** How often to check whether the file was replaced, in ms, in case the file watcher does not report it. */
const CHECK_EVERY = 100;

/**
 * SQLite's error messages, each with advice.
 * Permanent errors persist until the user follows the advice; transient errors may clear up.
 */
const PERMANENT_ERRORS: readonly (readonly [RegExp, string])[] = [
  [/not a database/, 'Give the locks a file of their own. If this was their file, its records of "once" are lost'],
  [
    /malformed|JSON/,
    'It is damaged. End all processes that use it, and move it away together with its "-wal" and "-shm". ' +
      'The new file has none of the records of "once"',
  ],
  [
    /EACCES|EROFS|readonly|unable to open/,
    'All processes need write access to the file, to its "-wal" and "-shm" files, and to its folder',
  ],
];
const TRANSIENT_ERRORS: typeof PERMANENT_ERRORS = [
  [/is locked/, 'A process may have been stopped while it wrote'],
  [/disk I\/O/, 'If the file or its "-wal" or "-shm" file was deleted, stop the processes that still use them'],
];

interface Step {
  run(): void;
  reject(error: Error): void;
  readonly since: number;
  readonly ms: number;
}

export interface LockFileListener {
  /** Called before an entry is written back. */
  onWrite(entry: Entry): void;
  /**
   * Called when the file watcher fires: a process has touched the file to wake waiters, or the file may have changed.
   */
  onSignal(): void;
  /** Called when the file was deleted or replaced, so that other processes no longer see this process's locks. */
  onReplaced(): void;
}

/**
 * The SQLite file that stores the locks of all processes on this machine.
 * Batches concurrent operations (steps) into transactions.
 */
export class LockFile {
  #database: DatabaseSync | undefined;
  #statements = new Map<string, StatementSync>();
  #watcher: FSWatcher | undefined;
  /** The inode numbers of the open file and its shared-memory file, used to detect that either was replaced. */
  #id = '';
  #checkAt = 0;
  #steps: Step[] = [];
  /** The entries that the current transaction has read, by key. */
  #entries = new Map<string, Entry>();
  /** The callbacks to run after the current transaction has committed. */
  #commitCallbacks: (() => void)[] = [];
  #writing: Promise<void> | undefined;
  /** How many steps of the current transaction have reused a cached entry. These steps do not count towards `BATCH`. */
  #reuses = 0;
  #committedAt = -Infinity;
  /** When the first write of the current event loop iteration began. */
  #iterationStart: number | undefined;
  #lastSync = Promise.resolve();
  /**
   * The disk flush that is queued but has not started.
   * Callers can share it, since it will cover everything committed so far.
   */
  #nextSync: Promise<void> | undefined;
  #isClosed = false;

  constructor(
    private readonly file: string,
    private readonly commandTimeout: number,
    private readonly listener: LockFileListener,
  ) {}

  /**
   * Runs `step` in one transaction with all other pending steps.
   * The transaction may be retried, so use `afterCommit` for any side effect other than a write to the file.
   *
   * @param ms - how long to keep retrying in the background. The promise still rejects after `commandTimeout`
   * @throws LockUnavailableError, LockConfigError, or a LockLostError that `step` throws
   */
  write<T>(step: () => T, ms = 0): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          const result = step();
          this.afterCommit(() => resolve(result));
        } catch (error) {
          const concernsOnlyThisStep = error instanceof LockLostError || (error as Error).name === 'SyntaxError';
          if (!concernsOnlyThisStep) throw error;
          reject(this.#faultOf(error)); // fails only this step, not the rest of the batch
        }
      };

      this.#steps.push({ run, reject, since: systemClock.now(), ms });
      this.#writing ??= this.#write();
    });
  }

  afterCommit(callback: () => void): void {
    this.#commitCallbacks.push(callback);
  }

  /** Returns the key's entry for a step to read or change. The entry is written back at the end of the transaction. */
  entry(key: string): Entry {
    if (this.#entries.has(key)) this.#reuses++;
    else this.#entries.set(key, this.read(key));
    return this.#entries.get(key)!;
  }

  /** Reads the key's entry from the file, bypassing the entries that the current transaction has cached. */
  read(key: string): Entry {
    const row = this.sql('SELECT entry FROM lock WHERE key = ?').get(nameOf(key)) as { entry: string } | undefined;
    return new Entry(key, row?.entry);
  }

  /**
   * Flushes the write-ahead log to disk, so that committed transactions survive a power failure. The flush blocks
   * neither the event loop nor other writers. Open only the log here: closing a descriptor of the database or its
   * "-shm" file would drop SQLite's POSIX locks.
   */
  sync(): Promise<void> {
    const flush = async (): Promise<void> => {
      this.#nextSync = undefined;
      const log = await open(`${this.file}-wal`, 'r+');
      await log.datasync().finally(() => log.close());
    };
    // The fallback if the flush fails: it needs no new file descriptor, but blocks the event loop.
    const checkpoint = (): void => {
      tryTo(() => this.sql('PRAGMA wal_checkpoint').get());
    };

    if (this.#nextSync === undefined) {
      this.#lastSync = this.#lastSync.then(flush).catch(checkpoint);
      this.#nextSync = this.#lastSync;
    }
    return this.#nextSync;
  }

  /** Returns a cached prepared statement, for use in a step. */
  sql(text: string): StatementSync {
    return this.#statements.getOrInsertComputed(text, () => this.#database!.prepare(text));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    await this.#lastSync;
    this.#close();
  }

  async #write(): Promise<void> {
    while (this.#steps.length > 0) {
      const mustYield = this.#timeInIteration() >= YIELD_AFTER;
      // The wait lets more steps join the batch.
      await new Promise<void>((resolve) => (mustYield ? setImmediate(resolve) : resolve()));

      const error = this.#commitWithRetries();
      if (error === undefined) continue;

      this.#rejectOverdueSteps(this.#faultOf(error));
      if (this.#steps.length > 0) await sleep(systemClock, this.#database ? PAUSE.busy : PAUSE.fault);
    }
    this.#writing = undefined;
  }

  /** Returns the ms since the first write of this event loop iteration. Starts measuring if this is that write. */
  #timeInIteration(): number {
    if (this.#iterationStart === undefined) {
      setImmediate(() => {
        this.#iterationStart = undefined;
      });
    }

    const now = machineNow();
    this.#iterationStart ??= machineNow();
    return now - this.#iterationStart;
  }

  /** Commits a batch, and retries without a pause while the file is busy. Returns the error if no attempt succeeded. */
  #commitWithRetries(): unknown {
    let error = this.#commit();
    for (let attempts = 1; attempts < MAX_ATTEMPTS; attempts++) {
      const mayRetry = error !== undefined && this.#database !== undefined; // only a busy error leaves it open
      if (!mayRetry) break;
      error = this.#commit();
    }
    return error;
  }

  /**
   * Rejects the steps that have timed out, or all if the fault is permanent. A step that has timed out is still retried
   * in the background until its `ms` have passed, unless the file is being closed.
   */
  #rejectOverdueSteps(fault: Error): void {
    const isFinal = fault instanceof LockConfigError;
    this.#steps = this.#steps.filter(({ reject, since, ms }) => {
      // Exclude the time queued behind earlier batches.
      const elapsed = systemClock.now() - Math.max(since, this.#committedAt);
      if (isFinal || elapsed >= this.commandTimeout) reject(fault);

      const retryPeriod = Math.max(this.#isClosed ? 0 : ms, this.commandTimeout);
      return !isFinal && elapsed < retryPeriod;
    });
  }

  /** Runs a batch of steps in one transaction. Returns the error if the transaction failed. */
  #commit(): unknown {
    let count = 0;
    this.#reuses = 0;
    this.#entries = new Map();
    this.#commitCallbacks = [];

    try {
      this.#check();
      if (!this.#database) this.#open();

      this.sql('BEGIN IMMEDIATE').run();
      while (count < this.#steps.length && count - this.#reuses < BATCH) {
        this.#steps[count]!.run();
        count++;
      }
      for (const entry of this.#entries.values()) this.#writeBack(entry);
      this.sql('COMMIT').run();
    } catch (error) {
      if (!isBusy(error)) this.#close(); // rolls back
      return error;
    }

    this.#steps.splice(0, count);
    this.#committedAt = systemClock.now();
    for (const callback of this.#commitCallbacks) callback();
    return undefined;
  }

  #writeBack(entry: Entry): void {
    this.listener.onWrite(entry);
    const text = entry.toText();
    if (text === entry.text) return;
    if (text === undefined) this.sql('DELETE FROM lock WHERE key = ?').run(nameOf(entry.key));
    else this.sql('INSERT OR REPLACE INTO lock VALUES (?, ?)').run(nameOf(entry.key), text);
  }

  #open(): void {
    this.#database = openDatabase(this.file);
    this.#id = idOf(this.file);
    touch(this.file); // lets processes that still use a deleted file detect its replacement
    this.#watcher = watchFile(this.file, () => {
      this.#check(0);
      this.listener.onSignal();
    });
  }

  /** Checks whether the path still refers to the open file. If not, closes the database and reports the replacement. */
  #check(at = this.#checkAt): void {
    const now = machineNow();
    if (!this.#database || now < at) return;

    this.#checkAt = now + CHECK_EVERY;
    if (this.#id === idOf(this.file)) return;
    this.#close();
    this.listener.onReplaced();
  }

  #close(): void {
    this.#statements = new Map();
    this.#database?.close();
    this.#database = undefined;
    this.#watcher?.close(); // must come last: on macOS, closing the watcher drops the file locks of an open database
  }

  #faultOf(error: unknown): Error {
    if (error instanceof LockConfigError || error instanceof LockLostError) return error;
    const adviceOf = (faults: typeof PERMANENT_ERRORS) =>
      faults.find(([pattern]) => pattern.test(messageOf(error)))?.[1];

    const what = `The file ${this.file} cannot keep locks`;
    const advice = adviceOf(PERMANENT_ERRORS);
    if (advice) return new LockConfigError(`${what}: ${messageOf(error)}. ${advice}.`, { cause: error });
    return unavailable(`${what} at the moment`, error, adviceOf(TRANSIENT_ERRORS));
  }
}

/** Checks whether the error means that another process is writing. */
function isBusy(error: unknown): boolean {
  return messageOf(error).includes('is locked');
}

/** Returns the inode numbers of the file and of its shared-memory file, which change when either file is replaced. */
function idOf(file: string): string {
  return [file, `${file}-shm`].map((part) => statSync(part, { bigint: true, throwIfNoEntry: false })?.ino).join();
}
