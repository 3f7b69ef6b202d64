/** An entry in the history of a member (a process under test). All times are in ms on the machine-wide clock CLOCK_MONOTONIC. */
export type Entry = Asked | Held | Over | Answered | Stood;

/** A member requested locks. */
export interface Asked {
  readonly what: 'asked';
  /** The id of the critical section, shared by all its entries. */
  readonly id: string;
  readonly member: string;
  readonly at: number;
  readonly keys: readonly string[];
  readonly shared: boolean;
  /** The maximum number of simultaneous shared holders. Absent: unlimited. */
  readonly permits?: number | undefined;
  /** The time after which the lock must be lost unless it was released, in ms. */
  readonly maxHold?: number | undefined;
  /** Whether the call waits in the queue until its deadline. */
  readonly waits: boolean;
  /** When the call must have got the lock or an error, unless its process was stalled. */
  readonly deadline: number;
}

/** `lock.held` was true just after `at`, and the lock reported `until` as its deadline. */
export interface Held {
  readonly what: 'held';
  readonly id: string;
  readonly at: number;
  readonly until: number;
  /** One fencing token per key. Empty if the backend has no tokens. */
  readonly tokens: readonly string[];
}

/** The holder is about to release the lock, or has found it lost. */
export interface Over {
  readonly what: 'over';
  readonly id: string;
  readonly at: number;
  /** `LockLostError.reason`, if the lock was lost. */
  readonly lost?: string;
}

/** The final result of the call. */
export interface Answered {
  readonly what: 'answered';
  readonly id: string;
  readonly at: number;
  readonly outcome: Outcome;
  /** The name and the message of the error, if the call failed. */
  readonly error?: string;
  readonly message?: string;
}

/** A member noticed that it had stalled, because it was paused or the machine was busy. */
export interface Stood {
  readonly what: 'stood';
  readonly member: string;
  readonly from: number;
  readonly to: number;
}

/** The outcome of a call. `unknown` means that the transaction may or may not have been committed. */
export type Outcome = 'done' | 'failed' | 'unknown';

/** The interval of a fault or a stall. */
export interface Disturbance {
  readonly kind: string;
  /** The affected member. Absent if the servers are affected. */
  readonly member?: string | undefined;
  readonly from: number;
  /** The end time. `Infinity` for a killed member, which never recovers: its replacement has another name. */
  readonly to: number;
}

/** All entries of one critical section. */
export interface Section {
  readonly asked: Asked;
  readonly held: readonly Held[];
  readonly over: Over | undefined;
  readonly answered: Answered | undefined;
}

export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Groups the entries by critical section. A section's entries are in order, but the last ones may be missing. */
export function sectionsOf(entries: Iterable<Entry>): Section[] {
  const sections = new Map<string, { asked: Asked; held: Held[]; over?: Over; answered?: Answered }>();
  for (const entry of entries) {
    if (entry.what === 'stood') continue;
    if (entry.what === 'asked') {
      sections.set(entry.id, { asked: entry, held: [] });
      continue;
    }
    const section = sections.get(entry.id)!;
    if (entry.what === 'held') section.held.push(entry);
    else if (entry.what === 'over') section.over = entry;
    else section.answered = entry;
  }
  return [...sections.values()].map(({ asked, held, over, answered }) => ({ asked, held, over, answered }));
}
