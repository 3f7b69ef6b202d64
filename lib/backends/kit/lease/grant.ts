import type { Grant, ReleaseAnswer } from '../../../core/backend';
import type { RowClaim } from '../row-names';
import type { Releases } from './releases';

export class LeaseGrant implements Grant {
  hasWaiters: boolean | undefined;
  #released: Promise<ReleaseAnswer> | undefined;

  constructor(
    private readonly releases: Releases,
    readonly claim: RowClaim,
    readonly fence: bigint,
    readonly validUntil: number,
    private readonly onReleased = (): void => undefined,
  ) {}

  get fences(): number {
    return this.claim.fences;
  }

  release(): Promise<ReleaseAnswer> {
    if (this.#released) return this.#released;

    const releasing = this.releases.release(this.claim);
    releasing.then(this.onReleased, this.onReleased);
    this.#released = this.releases.orReleaseError(this.claim.row, releasing);
    return this.#released;
  }
}
