// A claim whose request has failed may still acquire its lock, because the request can reach the server later.
//
// 1. Release the claim at once, and again in each round, until a release succeeds or the claim's deadline passes.
// 2. If a round has several claims, as after a failed batch, read their rows together, and release only the claims
//    that their rows name. Longer intervals would also reduce the load, but would leave keys locked after an outage.
import { sleepUnref } from '../../../core/runtime/clock';
import type { RowClaim } from '../row-names';
import { batched } from './batcher';
import type { LeaseRow } from './row';
import type { LeaseRows } from './rows';

/** The time between two rounds, in ms. */
const ROUND_INTERVAL = 500;

export class CancelledClaims {
  readonly #releaseAgain: (claim: RowClaim) => Promise<boolean>;
  #nextRound: Promise<void> | undefined;
  #isStopped = false;

  /** @param release - resolves with `false` if the claim was not a holder */
  constructor(
    private readonly rows: LeaseRows,
    private readonly release: (claim: RowClaim) => Promise<boolean>,
  ) {
    this.#releaseAgain = batched(rows.context, { one: release, all: (claims) => this.#findAbsent(claims) });
  }

  /** Resolves when the claim was released, or after its last round. Never rejects. */
  async releaseUntil(claim: RowClaim, deadline: number): Promise<void> {
    let wasHeld = await this.release(claim).catch(() => false);

    while (!wasHeld) {
      await this.#untilNextRound();
      const isOver = this.#isStopped || this.rows.context.clock.now() >= deadline;
      if (isOver) return;

      wasHeld = await this.#releaseAgain(claim).catch(() => false);
    }
  }

  /** Lets no further round send requests. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Wakes all claims at the same time, so that their requests form batches. */
  #untilNextRound(): Promise<void> {
    this.#nextRound ??= sleepUnref(this.rows.context.clock, ROUND_INTERVAL).then(() => {
      this.#nextRound = undefined;
    });
    return this.#nextRound;
  }

  /** Resolves with `false` for each claim that needs no release in this round, by row name. */
  async #findAbsent(claims: readonly RowClaim[]): Promise<ReadonlyMap<string, boolean>> {
    const found = await this.rows.send((statements, database) => statements.readAll(database, claims));
    const absent = claims.filter((claim) => !namesClaim(found.get(claim.row), claim));
    return new Map(absent.map(({ row }) => [row, false]));
  }
}

function namesClaim(row: LeaseRow | undefined, { holder }: RowClaim): boolean {
  if (!row) return false;
  return row.holder === holder || holder in row.shared;
}
