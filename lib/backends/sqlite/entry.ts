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

/** The state of one key: its holders, and the claims that wait, first come, first served. */
export class Entry {
  holders: Holder[] = [];
  queue: Waiter[] = [];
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
    const { holders, queue, open, ...others } = JSON.parse(text) as Pick<Entry, 'holders' | 'queue' | 'open'>;
    const { now } = this;
    const gone = goneOf(holders);
    this.#others = others;
    this.holders = holders.filter(
      ({ since, until, atLeast, process }) => since <= now && now < until && (now < atLeast || !gone.has(process)),
    );
    this.queue = queue;
    if (open !== undefined && open <= now) this.open = open;
    for (let [first] = queue; first; [first] = this.queue) {
      const { id, process } = first;
      const isSilent = this.open !== undefined && now > this.open + PATIENCE;
      if (!isSilent && !hasEnded(process)) break;
      // With all others who may be gone with it: those of its process or, as far as we cannot tell, of its container.
      const isGone = (each: Waiter): boolean =>
        each.id === id || (process !== undefined && (each.process === process || isAbroad(each.process, process)));
      this.queue = this.queue.filter((each) => !isGone(each));
      this.open = undefined;
    }
  }

  /** `undefined` if nobody holds the lock or waits for it. */
  toText(): string | undefined {
    const { holders, queue, next, now, open = now } = this;
    if (holders.length + queue.length > 0)
      return JSON.stringify({ ...this.#others, holders, queue, open: next && open });
    return undefined;
  }

  find(id: string): Holder | undefined {
    return this.holders.find((each) => each.id === id);
  }

  /** The first waiter, if it can have the lock now. */
  get next(): string | undefined {
    const { holders, queue } = this;
    const all = [...holders, ...queue.slice(0, 1)];
    const isAlone = all.length === 1 || all.every(({ mode }) => mode === 'shared');
    const limit = Math.min(...all.map(({ permits }) => permits ?? Infinity));
    return isAlone && holders.length < limit ? queue[0]?.id : undefined;
  }

  get state(): LockState {
    const holders = this.holders.map(({ label, mode, token, until }) => ({
      ...{ label, mode, fencingToken: BigInt(token) },
      remainingTime: until - this.now,
    }));
    const gone = goneOf(this.queue);
    return { holders, waiters: this.queue.filter(({ process }) => !gone.has(process)).length };
  }

  /** @param process - whose end frees the lock, but not before `minHold` ms. Default: none */
  hold(claim: Claim, token: number, minHold: number, process?: string): void {
    const { holder: id, mode, label, ttl } = claim;
    const { now } = this;
    this.leave(id);
    const [atLeast, until] = [now + minHold, now + ttl];
    // Written out, since spreading is slow.
    this.holders.push({ id, mode, permits: limitOf(claim), process, label, token, atLeast, since: now, until });
  }

  join(claim: Claim): void {
    const { holder: id, mode } = claim;
    if (this.queue.some((each) => each.id === id)) return;
    this.queue.push({ id, mode, permits: limitOf(claim), process: ME });
  }

  /** Returns whether it held the lock. */
  leave(id: string): boolean {
    const wasHeld = this.find(id) !== undefined;
    if (this.queue[0]?.id === id) this.open = undefined;
    this.holders = this.holders.filter((each) => each.id !== id);
    this.queue = this.queue.filter((each) => each.id !== id);
    return wasHeld;
  }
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
