// A database with one lease row, on which the real `LeaseStrategy` runs in virtual time.
import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import { acquiredBy, firstToken, type LeaseRow, MARK_TTL, micros } from '../../../../lib/backends/kit/lease/row';
import type { LeaseContext, LeaseStatements } from '../../../../lib/backends/kit/lease/statements';
import { noWakeups } from '../../../../lib/backends/kit/lease/wakeups';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import type { Grant } from '../../../../lib/core/backend';
import { OwnClaim } from '../../../../lib/core/claim';
import { resolveCall, resolveSettings } from '../../../../lib/core/input/options';
import type { RunOptions } from '../../../../lib/core/options';
import { sleep } from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';
import { afterAmend, afterShare, afterTakeReleased } from '../../../support/lease-model';

const EMPTY = {
  name: 'lease:k',
  holder: null,
  label: null,
  fence: 0,
  expiresAt: 0,
  shared: {},
  stamp: '0',
  awaited: true,
};

/** One row, and a log of the requests that reach it. */
export class Store {
  readonly clock = new FakeClock();
  readonly log: { readonly kind: keyof LeaseStatements; readonly at: number }[] = [];
  /** The additional time that a kind of request takes to reach the store, in ms. */
  readonly delays: Partial<Record<keyof LeaseStatements, number>> = {};
  /** Whether `take` and `share` never report a grant to processes that start now, as in a MySQL table with a trigger. */
  hidesGrants = false;
  /** The kinds of request that have no effect, and resolve as if they were refused. */
  readonly ignored = new Set<'share' | 'replace' | 'amend'>();
  onContended = (): void => undefined;
  #row: Omit<LeaseRow, 'now'> = EMPTY;

  get row(): LeaseRow {
    return { ...this.#row, now: micros(1e9 + this.clock.now()) };
  }

  set row(row: LeaseRow) {
    this.#row = { ...row, stamp: String(Number(this.#row.stamp) + 1) };
  }

  /** Returns the strategy of a process whose messages take `latency` ms in each direction. */
  strategy(latency: number, wakeups = noWakeups): LeaseStrategy {
    const { clock, hidesGrants } = this;
    const statement =
      <Args extends unknown[], T>(kind: keyof LeaseStatements, run: (...args: Args) => T) =>
      async (_: unknown, ...args: Args): Promise<T> => {
        await sleep(clock, latency + (this.delays[kind] ?? 0));
        this.log.push({ kind, at: clock.now() });
        const result = this.ignored.has(kind as never) ? undefined : run(...args);
        await sleep(clock, latency);
        const isHidden = hidesGrants && (kind === 'take' || kind === 'share');
        return (isHidden ? undefined : result) as T;
      };
    const take = (claim: Parameters<typeof acquiredBy>[0]): bigint | undefined => {
      if (this.row.expiresAt > 0 || Object.keys(this.row.shared).length > 0) return undefined;
      this.row = acquiredBy(claim, this.row, 0)!;
      return firstToken(claim, this.row);
    };
    const statements: Omit<LeaseStatements, 'renew'> = {
      mayHideGrants: hidesGrants,
      take: statement('take', take),
      takeReleased: statement('takeReleased', (before, taken) => {
        const after = afterTakeReleased(this.row, before, taken);
        if (after) this.row = after;
        return after !== undefined;
      }),
      share: statement('share', (share) => {
        const after = afterShare(this.row, share);
        return after && BigInt((this.row = after).fence - share.fences + 1);
      }),
      amend: statement('amend', (_, ids, ttl) => {
        const after = afterAmend(this.row, ids, ttl);
        return after !== undefined && Boolean((this.row = after));
      }),
      read: statement('read', () => this.row),
      readAll: statement('readAll', () => new Map([[this.row.name, this.row]])),
      replace: statement('replace', (before, after) => before.stamp === this.row.stamp && Boolean((this.row = after))),
      release: statement('release', () => Boolean((this.row = { ...this.row, holder: null, expiresAt: 0 }))),
      enqueue: statement('enqueue', ({ id, waited }) => {
        const { shared, now } = this.row;
        this.row = {
          ...this.row,
          shared: { ...shared, [id]: [0, micros(waited) - now, null, now + micros(MARK_TTL)] },
        };
        return undefined;
      }),
    };
    const dialect = { name: 'the store', isRefusal: () => false };
    const context = {
      clock,
      timeouts: new Timeouts(clock),
      commandTimeout: 5_000,
      statements,
      wakeups,
      dialect,
    };
    return new LeaseStrategy(context as unknown as LeaseContext);
  }

  /** Returns the `acquire` function of a process whose messages take `latency` ms in each direction. */
  process(
    latency = 1,
    wakeups = noWakeups,
  ): (options?: RunOptions, onClaim?: (claim: OwnClaim) => void) => Promise<Grant> {
    const strategy = this.strategy(latency, wakeups);
    return async (options = {}, onClaim = () => undefined) => {
      const resolved = resolveCall('acquire', { ttl: '1h', ...options }, resolveSettings({}));
      const claim = new OwnClaim('k', resolved, { onContended: () => this.onContended() });
      onClaim(claim);
      return (await strategy.acquire(claim))!;
    };
  }

  /** Advances the clock until the promise resolves, and returns the elapsed time. Returns `Infinity` after `limit` ms. */
  async timeOf(promise: Promise<unknown>, limit = 20_000): Promise<number> {
    const start = this.clock.now();
    let elapsed = Infinity;
    void promise.then(() => (elapsed = this.clock.now() - start));
    while (elapsed === Infinity && this.clock.now() - start < limit) await this.clock.advance(10);
    return elapsed;
  }

  async hold(options?: RunOptions): Promise<Grant> {
    const acquiring = this.process()(options);
    await this.timeOf(acquiring);
    return acquiring;
  }

  /** Starts a process that acquires the lock again as soon as it has released it. */
  keepBusy(section: number, options?: RunOptions): void {
    const acquire = this.process(0);
    void (async () => {
      for (;;) {
        const grant = await acquire(options);
        await sleep(this.clock, section);
        await grant.release({ ok: true });
      }
    })();
  }
}
