import { type FSWatcher, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { machineNow, setImmediate, sleep, systemClock } from '../../core/runtime/clock';
import { LockConfigError, LockLostError } from '../../core/errors';
import { messageOf, unavailable } from '../kit/unavailable';
import { type Database, openDatabase, type Statement } from './database';
import { Entry, nameOf } from './entry';
import { touch, tryTo, watchFile } from './wake-file';

/** How often a transaction begins again at once while another process writes, which takes some microseconds. */
const TRIES = 6;
/** The pause after that, and after another error, in ms. */
const PAUSE = { busy: 1, fault: 50 };
/** After this many ms without a turn of the event loop, the next transaction waits for one, so that timers and sockets are served. */
const YIELD_AFTER = 5;
/** The most steps in a transaction. Further steps on the same key do not count, because each transaction rewrites the whole entry. */
const BATCH = 200;
/** How often to look whether the file was replaced, in ms, should the system not tell. */
const CHECK_EVERY = 100;

/** Errors of SQLite, with advice. The first ones last until somebody follows it, the others may pass. */
const LASTING: readonly (readonly [RegExp, string])[] = [
  [/not a database/, 'Give the locks a file of their own'],
  [/malformed|JSON/, 'It is damaged. End all processes that use it, and delete it together with its "-wal" and "-shm"'],
  [
    /EACCES|EROFS|readonly|unable to open/,
    'It must be a file that all processes can write, as its "-wal" and "-shm", in a folder where they can write, too',
  ],
];
const PASSING: typeof LASTING = [
  [/is locked/, 'A process may have been stopped while it wrote'],
  [/disk I\/O/, 'If it was deleted, or its "-wal" or "-shm", end the processes that still use them'],
];

interface Step {
  run(): void;
  reject(error: Error): void;
  readonly since: number;
  readonly ms: number;
}

export interface LockFileUser {
  /** Called before an entry is written back. */
  onWrite(entry: Entry): void;
  /** Called after `touch` in any process, and whenever else the file may have changed. */
  onSignal(): void;
  /** Called when the file was deleted or replaced: then nobody else sees the locks that were in it. */
  onReplaced(): void;
}

/** The file with the locks of all processes of this machine. */
export class LockFile {
  #database: Database | undefined;
  #statements = new Map<string, Statement>();
  #watcher: FSWatcher | undefined;
  /** Of the file that is open. */
  #id = '';
  #checkAt = 0;
  #steps: Step[] = [];
  /** Those that the current transaction has read, by key. */
  #entries = new Map<string, Entry>();
  /** What to do when it is committed. */
  #commitments: (() => void)[] = [];
  #writing: Promise<void> | undefined;
  /** How many steps of the current transaction have found their entry in `#entries`. */
  #reuses = 0;
  #committedAt = -Infinity;
  /** When this turn of the event loop first wrote. */
  #turnStart: number | undefined;
  #lastSync = Promise.resolve();
  /** The sync that has not begun yet, and so includes everything committed until now. */
  #nextSync: Promise<void> | undefined;
  #isClosed = false;

  constructor(
    private readonly file: string,
    private readonly commandTimeout: number,
    private readonly user: LockFileUser,
  ) {}

  /**
   * Runs the step in one transaction with all others of the same moment. It may run again, so what it does outside of the file belongs
   * into `afterCommit`.
   *
   * @param ms - for how long to try, though the caller is told after `commandTimeout`
   * @throws LockUnavailableError, LockConfigError, and the step's LockLostError
   */
  write<T>(step: () => T, ms = 0): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          const result = step();
          this.afterCommit(() => resolve(result));
        } catch (error) {
          if (!(error instanceof LockLostError || (error as Error).name === 'SyntaxError')) throw error;
          reject(this.#faultOf(error)); // others of the same moment are not concerned
        }
      };
      this.#steps.push({ run, reject, since: systemClock.now(), ms });
      this.#writing ??= this.#write();
    });
  }

  afterCommit(commitment: () => void): void {
    this.#commitments.push(commitment);
  }

  /** For a step, which may change it: it is written back at the end of the transaction. */
  entry(key: string): Entry {
    if (this.#entries.has(key)) this.#reuses++;
    else this.#entries.set(key, this.read(key));
    return this.#entries.get(key)!;
  }

  /** As the file has it now. */
  read(key: string): Entry {
    const row = this.sql('SELECT entry FROM lock WHERE key = ?').get(nameOf(key)) as { entry: string } | undefined;
    return new Entry(key, row?.entry);
  }

  /**
   * Resolves when all committed transactions would survive a power failure. Flushes the write-ahead log outside the event loop and the
   * write lock. Only the log may be opened here: closing one of the other files would drop SQLite's POSIX locks.
   */
  sync(): Promise<void> {
    const flush = async (): Promise<void> => {
      this.#nextSync = undefined;
      const log = await open(`${this.file}-wal`, 'r+');
      await log.datasync().finally(() => log.close());
    };
    const checkpoint = (): void => void tryTo(() => this.sql('PRAGMA wal_checkpoint').get()); // needs no file descriptor, but blocks
    return (this.#nextSync ??= this.#lastSync = this.#lastSync.then(flush).catch(checkpoint));
  }

  /** A statement for a step. */
  sql(text: string): Statement {
    const statement = this.#statements.get(text) ?? this.#database!.prepare(text);
    this.#statements.set(text, statement);
    return statement;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    await this.#lastSync;
    this.#close();
  }

  async #write(): Promise<void> {
    while (this.#steps.length > 0) {
      if (this.#turnStart === undefined) setImmediate(() => (this.#turnStart = undefined));
      const mustYield = machineNow() - (this.#turnStart ??= machineNow()) >= YIELD_AFTER;
      await new Promise<void>((resolve) => (mustYield ? setImmediate(resolve) : resolve())); // other steps may join
      let error = this.#commit();
      for (let tries = 1; error !== undefined && this.#database && tries < TRIES; tries++) error = this.#commit();
      if (error === undefined) continue;
      const fault = this.#faultOf(error);
      const isFinal = fault instanceof LockConfigError;
      this.#steps = this.#steps.filter(({ reject, since, ms }) => {
        const tried = systemClock.now() - Math.max(since, this.#committedAt); // waiting for earlier batches is no fault
        if (isFinal || tried >= this.commandTimeout) reject(fault);
        return !isFinal && tried < Math.max(this.#isClosed ? 0 : ms, this.commandTimeout);
      });
      if (this.#steps.length > 0) await sleep(systemClock, this.#database ? PAUSE.busy : PAUSE.fault);
    }
    this.#writing = undefined;
  }

  /** Returns the error if nothing was written. */
  #commit(): unknown {
    let count = 0;
    this.#reuses = 0;
    this.#entries = new Map();
    this.#commitments = [];
    try {
      this.#check();
      if (!this.#database) this.#open();
      this.sql('BEGIN IMMEDIATE').run();
      while (count < this.#steps.length && count - this.#reuses < BATCH) this.#steps[count++]!.run();
      for (const entry of this.#entries.values()) this.#writeBack(entry);
      this.sql('COMMIT').run();
    } catch (error) {
      if (!isBusy(error)) this.#close(); // rolls back
      return error;
    }
    this.#steps.splice(0, count);
    this.#committedAt = systemClock.now();
    for (const commitment of this.#commitments) commitment();
    return undefined;
  }

  #writeBack(entry: Entry): void {
    this.user.onWrite(entry);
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
      this.user.onSignal();
    });
  }

  /** Looks whether the file is still the one that is open. */
  #check(at = this.#checkAt): void {
    const now = machineNow();
    if (!this.#database || now < at) return;
    this.#checkAt = now + CHECK_EVERY;
    if (this.#id === idOf(this.file)) return;
    this.#close();
    this.user.onReplaced();
  }

  #close(): void {
    this.#statements = new Map();
    this.#database?.close();
    this.#database = undefined;
    this.#watcher?.close(); // at last: on macOS, this would end the locks of an open database
  }

  #faultOf(error: unknown): Error {
    if (error instanceof LockConfigError || error instanceof LockLostError) return error;
    const adviceOf = (faults: typeof LASTING) => faults.find(([words]) => words.test(messageOf(error)))?.[1];
    const what = `The file ${this.file} cannot keep locks`;
    const lasting = adviceOf(LASTING);
    if (lasting) return new LockConfigError(`${what}: ${messageOf(error)}. ${lasting}.`, { cause: error });
    return unavailable(`${what} at the moment`, error, adviceOf(PASSING));
  }
}

/** Whether another process writes. */
function isBusy(error: unknown): boolean {
  return messageOf(error).includes('is locked');
}

/** Differs if the file was replaced, or the memory that its users share. */
function idOf(file: string): string {
  return [file, `${file}-shm`].map((part) => statSync(part, { throwIfNoEntry: false })?.ino).join();
}
