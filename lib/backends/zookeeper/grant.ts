import type { Claim, Grant, Loss, ReleaseAnswer } from '../../core/backend';
import type { ClaimNode } from './claim-node';
import { Code } from './client';
import { hasCode } from './failures';
import type { Listing } from './listings';
import type { Session, SessionGrant } from './session';

/** How many fencing tokens are reserved for each zxid (ZooKeeper transaction ID) of the lock's node. */
const TOKENS_PER_CHANGE = 1_024;

/** A lock that is held by a node of this session. */
export class ZooKeeperGrant implements Grant, SessionGrant {
  readonly fence: bigint;
  readonly fences: number;
  readonly validUntil: number;
  readonly session: Session;
  readonly path: string;
  /** Whether the lock was lost, or its release has begun. */
  isOver = false;
  #unwatch: (() => void) | undefined;
  #loss: Loss | undefined;
  #listener: ((loss: Loss) => void) | undefined;
  #renewalListener: ((validUntil: number) => void) | undefined;
  #answer: Promise<ReleaseAnswer> | undefined;

  /** @param listing - shows that the node holds the lock. Its `zxid` increases with each holder */
  constructor(
    private readonly store: { release(grant: ZooKeeperGrant): Promise<ReleaseAnswer> },
    readonly node: ClaimNode,
    claim: Claim,
    listing: Listing,
  ) {
    const { session, path } = node;
    this.session = session;
    this.path = path;

    const offset = listing.grants % TOKENS_PER_CHANGE; // readers that share a listing get different tokens
    listing.grants++;
    this.fence = BigInt(listing.zxid) * BigInt(TOKENS_PER_CHANGE) + BigInt(offset);
    this.fences = Math.min(claim.fences, TOKENS_PER_CHANGE - offset);

    this.validUntil = session.validUntil;
    if (session.isOver) this.lose({ reason: 'session', cause: new Error('The session with ZooKeeper has ended') });
    else session.grants.add(this);
  }

  whenLost(listener: (loss: Loss) => void): void {
    if (this.#loss) listener(this.#loss);
    else this.#listener = listener;
  }

  whenRenewed(listener: (validUntil: number) => void): void {
    this.#renewalListener = listener;
  }

  onRenewed(): void {
    this.#watch();
    this.#renewalListener?.(this.session.validUntil);
  }

  /**
   * Reports the lock as lost when its node is deleted.
   * Watching starts at the first heartbeat, since most locks are released earlier.
   */
  #watch(): void {
    this.#unwatch ??= this.session.watches.watch(this.path, (error) => {
      this.#unwatch = undefined;
      if (hasCode(error, Code.noNode)) {
        this.session.budget.delete(this.node);
        this.lose({ reason: 'stolen', cause: new Error(`Another client has deleted the node "${this.path}"`) });
      } else if (error === undefined && !this.isOver) {
        this.#watch(); // fails with `noNode` if the event was a deletion, not a change
      }
    });
  }

  lose(loss: Loss): void {
    if (this.isOver) return;
    this.#loss = loss;
    this.end();
    this.#listener?.(loss);
  }

  end(): void {
    this.isOver = true;
    this.session.grants.delete(this);
    this.#unwatch?.();
  }

  release(): Promise<ReleaseAnswer> {
    this.#answer ??= this.store.release(this);
    return this.#answer;
  }
}
