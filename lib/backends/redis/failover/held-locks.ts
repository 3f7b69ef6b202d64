import type { Loss, ReleaseAnswer } from '../../../core/backend';
import { systemClock } from '../../../core/runtime/clock';
import { type Indexed, IndexedSet } from '../../../core/runtime/indexed-set';
import { type Attempt, RedisGrant } from '../attempt';
import type { Batcher } from '../batcher';
import { isPermanent } from '../connection/failures';
import { limitOf, wholeMs } from '../keys';

/** How many locks of tickets are looked at together: as many as one command can do. */
const MAX_LOOKS = 128;

/** The locks that a process holds, to record them again in a server that has lost them. */
export class HeldLocks {
  readonly #grants = new IndexedSet<HeldGrant>();
  #added = 0;
  #looked = 0;

  /** Whether none may still be held. One may outlast the process: for the rest of a `minHold`, or detached. */
  get isEmpty(): boolean {
    return this.#valid().length === 0;
  }

  add(attempt: Attempt, fence: number, validUntil: number): RedisGrant {
    const grant = new HeldGrant(attempt, fence, validUntil, this.#grants);
    if (attempt.resumes) for (const each of this.#grants) if (each.attempt.id === attempt.id) this.#grants.delete(each);
    this.#grants.add(grant);
    if (++this.#added % 1_000 === 0) this.#valid();
    return grant;
  }

  prolong(grant: RedisGrant, validUntil: number): void {
    (grant as HeldGrant).heldUntil = validUntil;
  }

  /** A lock that a newer holder has is lost. @throws LockUnavailableError if Redis does not answer */
  async record(batcher: Batcher): Promise<void> {
    await Promise.all(this.#valid().map((grant) => grant.record(batcher)));
  }

  /** Forgets locks of tickets that have ended, or that another process has resumed: it records them itself. Looks at some each time. */
  async forgetResumed(
    look: (key: string) => Promise<{ readonly isHeld: boolean; readonly last: bigint }>,
  ): Promise<void> {
    const all = this.#valid().filter(({ attempt }) => attempt.resumes);
    const from = this.#looked < all.length ? this.#looked : 0;
    this.#looked = from + MAX_LOOKS;
    const forget = async (grant: HeldGrant): Promise<void> => {
      const { isHeld, last } = await look(grant.attempt.key);
      if (!isHeld || last > grant.last) this.#grants.delete(grant);
    };
    await Promise.all(all.slice(from, this.#looked).map(forget));
  }

  /** Forgets those whose time has passed. */
  #valid(): HeldGrant[] {
    const now = systemClock.now();
    for (const grant of this.#grants) if (grant.heldUntil <= now) this.#grants.delete(grant);
    return [...this.#grants];
  }
}

class HeldGrant extends RedisGrant implements Indexed {
  setIndex = -1;
  heldUntil: number;
  #onLoss: ((loss: Loss) => void) | undefined;

  constructor(
    attempt: Attempt,
    fence: number,
    validUntil: number,
    private readonly all: IndexedSet<HeldGrant>,
  ) {
    super(attempt, fence, validUntil);
    this.heldUntil = validUntil;
  }

  /** Its last token. */
  get last(): bigint {
    return this.fence + BigInt(this.fences) - 1n;
  }

  whenLost(listener: (loss: Loss) => void): void {
    this.#onLoss = listener;
  }

  /** Until the release is answered, the lock is still held. */
  override release(): Promise<ReleaseAnswer> {
    const answer = super.release();
    const forget = (): void => this.all.delete(this);
    this.#onLoss = undefined;
    answer.then(forget, forget);
    return answer;
  }

  async record(batcher: Batcher): Promise<void> {
    const { id, keys, claim } = this.attempt;
    const left = (this.heldUntil - systemClock.now()) * 1.02 + 5; // the server's clock may be faster
    const permits = claim.mode === 'exclusive' ? '-' : String(limitOf(claim));
    let cause: unknown;
    try {
      const { value } = await batcher.request(keys, ['reclaim', id, wholeMs(left), String(this.last), permits]);
      if (Number(value) === 1) return;
    } catch (error) {
      cause = error;
      if (!isPermanent((error as Error).cause)) throw error;
    }
    this.all.delete(this);
    this.#onLoss?.({ reason: 'stolen', cause });
  }
}
