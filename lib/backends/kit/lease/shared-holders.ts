import { earlierMarks, firstToken, hasJoined, limitOf, markIdOf, positionOf, type Reader, sharedBy } from './row';
import type { LeaseRows, ReadRow } from './rows';

/** A shared claim that asks for its lease. */
export interface Joiner extends Reader {
  /**
   * What the claim's last read showed: only the exclusive holder blocked it (`next`), or something else
   * did (`blocked`).
   */
  readonly position: 'unknown' | 'next' | 'blocked';
  /** Returns whether the claim was cancelled or has failed. */
  hasEnded(): boolean;
  /** Called when the statement `share` has not granted the lease. */
  onRefused(): void;
}

/** The first fencing token of a granted claim and when its request was sent, or else the row that refused the claim. */
export type Joined = { readonly fence: bigint; readonly sentAt: number } | ReadRow;

type Send<Item, Result> = (row: string, items: readonly Item[], onUnknownOutcome: () => void) => Promise<Result[]>;

/**
 * Adds, renews and removes shared holders with conditional statements. A compare-and-set would starve a distant
 * process, because closer processes change the row in every round trip. Each statement applies to all of its holders or
 * to none. After a refusal, a read shows for which holders the statement can be repeated.
 */
export class SharedHolders {
  /** Grants the lease to a shared claim, if the waiting rule and the permits allow it. */
  readonly join = batchedByRow<Joiner, Joined>((...args) => this.#join(...args));
  /** Removes the entry of a shared holder or a waiter. Resolves with `false` if the row had no entry with that ID. */
  readonly remove = batchedByRow<string, boolean>(async (name, ids, onUnknownOutcome) => {
    const removed = await this.amend(name, ids, undefined, onUnknownOutcome);
    return ids.map((id) => removed.delete(id)); // if an ID is repeated, only its first caller receives `true`
  });

  constructor(private readonly rows: LeaseRows) {}

  /**
   * Renews the entries for `ttl` ms, or removes them if `ttl` is undefined. Resolves with the IDs that the row had.
   *
   * @throws if the store refuses to change existing entries for `commandTimeout`
   */
  async amend(name: string, ids: readonly string[], ttl?: number, onUnknownOutcome?: () => void): Promise<Set<string>> {
    const { rows } = this;
    const { clock, commandTimeout } = rows.context;
    const deadline = clock.now() + commandTimeout;

    let present = [...new Set(ids)];
    while (present.length > 0) {
      const isAmended = await rows.send((statements, db) => statements.amend(db, name, present, ttl), onUnknownOutcome);
      if (isAmended) break;

      const { shared } = await rows.read(name);
      const remaining = present.filter((id) => id in shared);
      const isStuck = remaining.length === present.length && clock.now() >= deadline;
      if (isStuck) throw new Error('Updates of the lock keep having no effect');
      present = remaining;
    }
    return new Set(present);
  }

  async #join(name: string, joiners: readonly Joiner[], onUnknownOutcome: () => void): Promise<Joined[]> {
    const { rows } = this;
    const mayTryWithoutRead = joiners.every(({ position }) => position !== 'blocked');
    if (mayTryWithoutRead) {
      const areAllNext = joiners.every(({ position }) => position === 'next');
      const reserved = areAllNext ? 0 : undefined; // with `undefined`, the statement yields to waiters
      const granted = await this.#share(joiners, reserved, onUnknownOutcome);
      if (granted) return granted;
    }

    let row = await rows.read(name);
    for (;;) {
      const before = row;
      const active = joiners.filter((joiner) => !joiner.hasEnded());
      const { row: after, results } = sharedBy(before, active);
      const admitted = active.filter((_, i) => results[i] !== undefined);
      const [first] = admitted;
      if (!first) return joiners.map(() => before);

      const grantWith = (fence: bigint): Joined => ({ fence, sentAt: before.readAt });
      const answersWith = (grants: readonly Joined[]): Joined[] => {
        const grantOf = new Map(admitted.map((joiner, i) => [joiner, grants[i]]));
        return joiners.map((joiner) => grantOf.get(joiner) ?? before);
      };

      const granted = await this.#share(admitted, reservedBefore(first, before), onUnknownOutcome);
      if (granted) return answersWith(granted);

      // The statement is stricter than `sharedBy`, and some MongoDB servers do not support it.
      const isReplaced = await rows.replace(before, after, onUnknownOutcome);
      if (isReplaced) {
        const fences = results.filter((fence) => fence !== undefined);
        return answersWith(fences.map(grantWith));
      }

      row = await rows.read(name);
      const { mayHideGrants } = rows.context.statements;
      const wasHidden = mayHideGrants && admitted.every(({ claim }) => hasJoined(claim, before, row));
      if (wasHidden) {
        // The row's token may be that of a later shared holder. It still lies between the tokens of exclusive holders.
        const fences = admitted.map(({ claim }) => firstToken(claim, row));
        return answersWith(fences.map(grantWith));
      }
    }
  }

  async #share(joiners: readonly Joiner[], reserved: number | undefined, onUnknownOutcome: () => void) {
    const claims = joiners.map(({ claim }) => claim);
    const share = {
      row: claims[0]!.row,
      claims,
      yields: reserved === undefined,
      needed: claims.length + (reserved ?? 0),
      limit: claims.reduce((limit, claim) => Math.min(limit, limitOf(claim)), Infinity),
      fences: claims.reduce((sum, { fences }) => sum + fences, 0),
    };
    if (share.needed > share.limit) return undefined;

    const sentAt = this.rows.context.clock.now();
    const first = await this.rows.send((statements, db) => statements.share(db, share), onUnknownOutcome);
    if (first === undefined) {
      for (const joiner of joiners) joiner.onRefused();
      return undefined;
    }

    let next = first;
    return claims.map(({ fences }) => {
      const fence = next;
      next += BigInt(fences);
      return { fence, sentAt };
    });
  }
}

/** Counts the permits that are reserved for waiters ahead of the joiner. */
function reservedBefore({ claim, waited }: Joiner, row: ReadRow): number {
  const markId = markIdOf(claim);
  const position = positionOf(row, markId, waited);
  return earlierMarks(row, markId, position).length;
}

/**
 * Runs one `send` at a time for each row, so that a hot row occupies one connection.
 * Items that arrive meanwhile form the next batch.
 */
function batchedByRow<Item, Result>(send: Send<Item, Result>) {
  type Batch = { items: Item[]; listeners: (() => void)[]; results: Promise<Result[]>; isSent?: true };
  const latest = new Map<string, Batch>();

  const open = (row: string): Batch => {
    const start = (): Promise<Result[]> => {
      batch.isSent = true;
      return send(row, batch.items, () => batch.listeners.forEach((listener) => listener()));
    };
    const end = (): void => {
      if (latest.get(row) === batch) latest.delete(row);
    };

    const previous = latest.get(row)?.results ?? Promise.resolve([]);
    const batch: Batch = { items: [], listeners: [], results: previous.then(start, start) };
    batch.results.then(end, end);
    latest.set(row, batch);
    return batch;
  };

  return async (row: string, item: Item, onUnknownOutcome?: () => void): Promise<Result> => {
    let batch = latest.get(row);
    if (!batch || batch.isSent) batch = open(row);

    const index = batch.items.length;
    batch.items.push(item);
    if (onUnknownOutcome) batch.listeners.push(onUnknownOutcome);

    const results = await batch.results;
    return results[index]!;
  };
}
