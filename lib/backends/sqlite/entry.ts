import { readFileSync, readlinkSync } from 'node:fs';
import type { Claim, LockMode, LockState } from '../../core/backend';
import { machineNow, systemClock } from '../../core/runtime/clock';

/** How long the first waiter may take to react when the lock is free, in ms. Then it loses its position. */
const PATIENCE = 1_000;

/** As the file keeps it. */
interface Waiter {
  readonly id: string;
  readonly mode: LockMode;
  /** `null`: no limit. */
  readonly permits: number | null;
  /** When it has ended, the lock is free. Without it, the lock outlives its process. */
  readonly process?: string | undefined;
  /** The ID of the waiter's `WakeFile`. Earlier releases have none. */
  readonly wake?: number;
}

/** As the file keeps it. Times in ms on the clock of the machine. */
interface Holder extends Waiter {
  readonly label?: string | undefined;
  /** The last fencing token that it may use. */
  readonly token: number;
  /** Until when it has the lock even if its process ends. */
  readonly atLeast: number;
  /** When the lock was granted or renewed. If that is still to come, the machine was restarted. */
  since: number;
  until: number;
}

type Stored = Pick<Entry, 'open'> & { holders: Holder[]; queue: Waiter[] };

/** The state of one key: its holders, and the claims that wait, first come, first served. */
export class Entry {
  /** By ID. Changed only by `hold` and `leave`. */
  readonly holders = new Map<string, Holder>();
  /** By ID, in the order of arrival. */
  readonly queue = new Map<string, Waiter>();
  /** How many holders have each `capacityOf`, so that `next` need not visit every holder. */
  readonly #capacities = new Map<number, number>();
  /** Since when the first waiter could have had the lock. */
  open?: number | undefined;
  /** What a later release has added. */
  readonly #others: object = {};
  /** When it was read, on the clock of holders: no later than `now`, from which the file counts. */
  readonly readAt = systemClock.now();
  readonly now = machineNow();

  /** @param text - as `toText` returned it. Holders and first waiters who are gone are left out */
  constructor(
    readonly key: string,
    readonly text: string | undefined,
  ) {
    if (text === undefined) return;
    const { holders, queue, open, ...others } = JSON.parse(text) as Stored;
    const { now } = this;
    const gone = goneOf(holders);
    this.#others = others;
    for (const holder of holders) {
      const { since, until, atLeast, process } = holder;
      if (since <= now && now < until && (now < atLeast || !gone.has(process))) this.#add(holder);
    }
    for (const waiter of queue) this.queue.set(waiter.id, waiter);
    if (open !== undefined && open <= now) this.open = open;
    for (const { id, process } of this.queue.values()) {
      const isSilent = this.open !== undefined && now > this.open + PATIENCE;
      if (!isSilent && !hasEnded(process)) break;
      // With all others who may be gone with it: those of its process or, as far as we cannot tell, of its container.
      const isGone = (each: Waiter): boolean =>
        each.id === id || (process !== undefined && (each.process === process || isAbroad(each.process, process)));
      for (const each of this.queue.values()) if (isGone(each)) this.queue.delete(each.id);
      this.open = undefined;
    }
  }

  /** `undefined` if nobody holds the lock or waits for it. */
  toText(): string | undefined {
    if (this.holders.size + this.queue.size === 0) return undefined;
    const [holders, queue] = [[...this.holders.values()], [...this.queue.values()]];
    return JSON.stringify({ ...this.#others, holders, queue, open: this.next && (this.open ?? this.now) });
  }

  get first(): Waiter | undefined {
    return this.queue.values().next().value;
  }

  /** The first waiter, if it can have the lock now. */
  get next(): Waiter | undefined {
    const { first } = this;
    return first && this.holders.size < Math.min(capacityOf(first), ...this.#capacities.keys()) ? first : undefined;
  }

  get state(): LockState {
    const holders = [...this.holders.values()].map(({ label, mode, token, until }) => ({
      ...{ label, mode, fencingToken: BigInt(token) },
      remainingTime: until - this.now,
    }));
    const gone = goneOf([...this.queue.values()]);
    return { holders, waiters: [...this.queue.values()].filter(({ process }) => !gone.has(process)).length };
  }

  /** @param process - whose end frees the lock, but not before `minHold` ms. Default: none */
  hold(claim: Claim, token: number, minHold: number, process?: string): void {
    const { holder: id, mode, label, ttl } = claim;
    this.leave(id);
    const [since, atLeast, until] = [this.now, this.now + minHold, this.now + ttl];
    // Written out, since spreading is slow.
    this.#add({ id, mode, permits: limitOf(claim), process, label, token, atLeast, since, until });
  }

  join(claim: Claim, wake: number): void {
    const { holder: id, mode } = claim;
    if (!this.queue.has(id)) this.queue.set(id, { id, mode, permits: limitOf(claim), process: ME, wake });
  }

  /** Returns whether it held the lock. */
  leave(id: string): boolean {
    if (this.holders.has(id)) this.#count(capacityOf(this.holders.get(id)!), -1);
    if (this.first?.id === id) this.open = undefined;
    this.queue.delete(id);
    return this.holders.delete(id);
  }

  #add(holder: Holder): void {
    this.holders.set(holder.id, holder);
    this.#count(capacityOf(holder), 1);
  }

  #count(capacity: number, change: number): void {
    const count = (this.#capacities.get(capacity) ?? 0) + change;
    if (count > 0) this.#capacities.set(capacity, count);
    else this.#capacities.delete(capacity);
  }
}

/** Returns how many holders the claim allows, including itself. */
function capacityOf({ mode, permits }: Waiter): number {
  return mode === 'shared' ? (permits ?? Infinity) : 1;
}

/** What the file calls a key: without characters that some versions of SQLite or of its drivers change. */
export function nameOf(key: string): string {
  return JSON.stringify(key).slice(1, -1);
}

export function keyOf(name: string): string {
  return JSON.parse(`"${name}"`) as string;
}

function limitOf({ permits }: Claim): number | null {
  return permits === Infinity ? null : permits;
}

/** Where process ids count: each container has its own. */
const IDS = idsOf(process.platform);

/** This process, for the others of its machine. */
export const ME = IDS && `${IDS}/${process.pid}`;

function idsOf(platform: string): string | undefined {
  try {
    return platform === 'linux' ? readlinkSync('/proc/self/ns/pid') : platform;
  } catch {
    return undefined;
  }
}

/** Whether both processes are in the same other container. */
function isAbroad(a = '', b = ''): boolean {
  const [ids, others] = [a, b].map((owner) => owner.slice(0, owner.lastIndexOf('/')));
  return ids === others && ids !== IDS;
}

/** Their processes that have ended. */
function goneOf(all: readonly Waiter[]): ReadonlySet<string | undefined> {
  return new Set([...new Set(all.map(({ process }) => process))].filter(hasEnded));
}

/** Whether the process has certainly ended. */
function hasEnded(owner: string | undefined): boolean {
  if (owner === undefined || owner === ME || !owner.startsWith(`${IDS}/`)) return false;
  const pid = owner.slice(owner.lastIndexOf('/') + 1);
  try {
    process.kill(Number(pid), 0);
    return process.platform === 'linux' && /\) [ZX] \d/.test(readFileSync(`/proc/${pid}/stat`, 'latin1')); // nobody has waited for it
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}
