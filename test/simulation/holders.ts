// The invariants of held locks: mutual exclusion, fencing tokens, deadlines and signals.
import type { Hold } from '../../lib/core/holding/hold';
import type { Lock } from '../../lib/core/lock';
import { type Call, type Calls, type Use } from './calls';
import type { Instance, System } from './system';

/** A guarantee that no other caller gets the key before the time `until`. */
interface Reservation extends Use {
  readonly invariant: string;
  readonly until: number;
  readonly isVoid: () => boolean;
}

export const holdsOf = (lock: Lock): readonly Hold[] => (lock as { holds?: readonly Hold[] }).holds ?? [lock as Hold];

export class Holders {
  /** The number of critical sections that have started. */
  sections = 0;
  /**
   * The longest permitted overlap of two holders, in ms. Only some faults permit an overlap. Time in which a holder is paused is excluded.
   */
  overlap = 0;
  readonly #reservations: Reservation[] = [];
  /** The limits of the call that has acquired each hold. */
  readonly #limits = new Map<Hold, { readonly permits: number; readonly endsAt: number }>();
  readonly #lastTokens = new Map<string, Use>();
  #overlapSince: number | undefined;

  constructor(
    private readonly system: System,
    private readonly calls: Calls,
  ) {}

  /** Records the start of a critical section. Returns a function that records its end. */
  begin(call: Call, lock: Lock): () => void {
    const { world } = this.system;
    const { options, op } = call.spec;
    const holds = holdsOf(lock);
    this.calls.checkOrder(call, holds[0]!);
    this.system.onStep(call.spec, 'begins', call.owner);
    this.calls.stopWaiting(call);
    this.sections++;
    call.holds = holds;
    if (call.abortedAt! < world.now && op !== 'once') this.calls.fail(call, 'start after the abort');
    world.log?.(`${call.name} begins with the tokens ${[...lock.fencingTokens.values()].join()}`);
    const permits = options.permits ?? (options['mode'] ? Infinity : 1);
    const uses = holds.map((hold) => ({ call, hold }));
    for (const use of uses) {
      const { hold } = use;
      const isNew = !this.#limits.has(hold);
      if (isNew) this.#limits.set(hold, { permits, endsAt: hold.since + (options.maxHold ?? Infinity) });
      if (!this.#isHeld(hold) || (hold.mode === 'shared' && !options['mode'] && !options.permits))
        this.calls.fail(call, 'start without the lock', hold.key);
      const admitsMore = hold.mode === 'shared' && this.#limits.get(hold)!.permits > permits;
      if (admitsMore) this.calls.fail(call, 'start without a permit', hold.key);
      if (isNew) this.#onAcquired(use);
      this.calls.uses.add(use);
    }
    this.check();
    const { signal } = lock;
    return () => {
      world.log?.(`${call.name} ends`);
      this.calls.check();
      for (const use of uses) {
        const { hold } = use;
        const [isHeld, isHandle] = [this.#isHeld(hold), /cquire|ticket|resume|lead/.test(op)];
        this.calls.uses.delete(use);
        if (hold.held !== isHeld) this.calls.fail(call, 'wrong value of held', hold.key);
        if (hold.hasEnded && !hold.isLost && !isHandle)
          this.calls.fail(call, 'released under a critical section', hold.key);
      }
      if (!/ticket|resume|lead/.test(op) && signal.aborted === lock.held) this.calls.fail(call, 'wrong signal');
    };
  }

  /** Checks the holders. Called after each event. */
  check(): void {
    const { system } = this;
    const { world, losesData } = system;
    const locks = system.store.locks();
    for (const [key, holders] of locks ?? []) this.calls.observe(key, holders);
    for (const each of locks && !losesData ? this.#reservations : [])
      if (this.#isInForce(each) && !locks!.get(each.hold.key)?.size) world.fail(each.invariant, each.call.name);
    // Ignore tickets with overlapping attempts: `resume` takes over the lock, and the earlier attempt notices only at its next renewal.
    const held = [...this.calls.uses].filter(
      ({ call: { owner, ticket }, hold }) => !owner.isDead && !ticket?.hasOverlap && this.#isHeld(hold),
    );
    let hasOverlap = false;
    for (const use of held) {
      const { call, hold } = use;
      const rivals = held.filter((other) => other.hold.key === hold.key && !this.#mayShare(use, other));
      const fits = (others: Use[]) => new Set(others.map((other) => other.hold)).size < this.#limits.get(hold)!.permits;
      hasOverlap ||= !fits(rivals) && [use, ...rivals].every(({ call }) => call.owner.pausedUntil <= world.now);
      if (!this.#isUnprotected(hold) && !fits(rivals.filter((other) => !this.#isUnprotected(other.hold))))
        world.fail('two holders', `${call.name} and ${rivals.map((other) => other.call.name).join()} hold ${hold.key}`);
      // Compare the deadlines at once, because a late deadline leads to two holders only if the following renewals fail.
      const left = locks?.get(hold.key)?.get(hold.lease.claim.holder);
      const excess = (hold.lease.validUntil - hold.context.clock.now()) / call.owner.rate - (left ?? Infinity);
      if (excess > 0 && !losesData && !this.#isUnprotected(hold)) this.calls.fail(call, 'deadline after the expiry');
      if (left && use.missingSince && !losesData && !system.has('clock-forward', 'freeze'))
        this.calls.fail(call, 'restored after a force-release');
      if (!locks || call.ticket || left !== undefined) use.missingSince = undefined;
      else if (!losesData && !this.#isUnprotected(hold))
        world.fail('held, but not in the store', `${call.name} ${hold.key}`);
      else if (world.now - (use.missingSince ??= world.now) > this.#detectionTime(hold))
        world.fail('undetected loss', call.name);
    }
    this.overlap = Math.max(this.overlap, world.now - (this.#overlapSince ?? world.now));
    this.#overlapSince = hasOverlap ? (this.#overlapSince ?? world.now) : undefined;
    for (const use of this.calls.uses) {
      const { call, hold } = use;
      const { lease, context } = hold;
      if (call.owner.isDead || call.owner.isClosed || hold.hasEnded || world.now < call.owner.pausedUntil + 5) continue;
      const deadline = Math.min(lease.validUntil, this.#limits.get(hold)!.endsAt);
      if (context.clock.now() > deadline + 5 && !hold.lease.loss && !hold.isLost && !system.has('suspend'))
        this.calls.fail(call, 'late signal');
      if (lease.loss?.reason === 'stolen' && !call.ticket && !this.#isUnprotected(hold))
        this.calls.fail(call, 'loss without a cause');
    }
    this.calls.check();
  }

  checkClosed(instance: Instance): void {
    const { world, program, isCalm, slack, longest, shutdownTimeout: timeout } = this.system;
    const took = world.now - instance.closingSince;
    if (isCalm && took > timeout * 1.01 + 1_010 + slack) world.fail('slow shutdown', instance.name);
    // If the shutdown has timed out, count all keys as used, because abandoned locks stay in the store until they expire.
    if (took > timeout * 0.99)
      for (const key of program.calls.flatMap(({ keys }) => keys).concat('c')) this.calls.markUsed(key, longest * 1.01);
    for (const { call } of this.calls.uses)
      if (call.owner === instance && call.spec.op === 'run' && took < timeout * 0.99)
        this.calls.fail(call, 'early shutdown');
  }

  #onAcquired(use: Use): void {
    const { system } = this;
    const { call, hold } = use;
    const { key, fencingToken, mode } = hold;
    const last = this.#lastTokens.get(key);
    const isSameTicket = (other: Use): boolean => call.ticket !== undefined && other.call.ticket === call.ticket;
    // An attempt to resume may start with a stale lock, because a concurrent attempt has taken the lock over before the reply arrived.
    const mayBeStale = this.#isUnprotected(hold) || call.ticket?.hasOverlap;
    // A fencing token may also decrease in the cases that docs/limits.md lists.
    const isAhead = system.has('clock-back') || (last?.call.ticket && last.call.spec.keys.length > 1);
    const mayDecrease = mayBeStale || (system.losesData && isAhead);
    if (last && fencingToken <= last.hold.fencingToken) {
      if (!mayDecrease)
        system.world.fail('token order', `${call.name} has ${fencingToken} for ${key}, after ${last.call.name}`);
    } else if (mode === 'exclusive') this.#lastTokens.set(key, use);
    const { world, isCalm } = system;
    for (const each of mayBeStale ? [] : this.#reservations)
      if (each.hold.key === key && !isSameTicket(each) && this.#isInForce(each))
        world.fail(each.invariant, `${call.name} has ${key}, which ${each.call.name} keeps`);
    const { minHold = 0, maxHold } = call.spec.options;
    this.calls.markUsed(key, (call.spec.op === 'tick' ? system.keptAfterTick : minHold) * 1.01);
    if (mode !== 'exclusive') return;
    // Expect the key to stay locked for `minHold` after the acquisition. A crash may shorten that time by the age of the lease.
    const [elapsed, left] = [hold.context.clock.now() - hold.since, hold.remainingTime()];
    const mayBeLost = () => hold.isLost || (call.ticket !== undefined && system.program.faults.length > 0);
    this.reserve(use, 'minHold', minHold - Math.max(elapsed, isCalm ? 0 : hold.ttl - left), mayBeLost);
    // Expect the key to stay locked after `maxHold` elapses, because the critical section may use the rest of its lease to finish.
    if (maxHold && isCalm && !call.ticket) this.reserve(use, 'maxHold', hold.ttl / 2 - elapsed, () => hold.hasEnded);
  }

  reserve(use: Use, invariant: string, ms: number, isVoid: () => boolean): void {
    if (ms > 0) this.#reservations.push({ ...use, invariant, until: this.system.world.now + ms * 0.98 - 3, isVoid });
  }

  /** Returns whether two uses may overlap: the uses of one ticket, of one shared hold, or of a critical section and its re-entrant calls. */
  #mayShare({ call, hold }: Use, other: Use): boolean {
    if (call === other.call || (call.ticket && call.ticket === other.call.ticket)) return true;
    if (hold !== other.hold) return false;

    const joined = [call, other.call].filter(({ spec }) => spec.options['reentrant']);
    if (joined.length === 0) return hold.mode === 'shared';
    if (joined.length === 1) return true;

    const areReaders = joined.every(({ spec }) => 'mode' in spec.options);
    const isPermit = hold.mode === 'shared' && this.#limits.get(hold)!.permits !== Infinity;
    return areReaders && !isPermit;
  }

  /** How long a holder may need to detect that the store has lost its lock: until its next renewal or, at worst, its deadline. */
  #detectionTime({ ttl }: Hold): number {
    const { system } = this;
    const isResponsive = system.program.faults.every(({ kind }) => /close|clock/.test(kind));
    // After a partition, a replaced Redis primary may confirm renewals for up to 8 s: see
    // docs/internals/redis.md#failovers.
    const delays = system.durationOf('freeze') + (system.has('split') ? 8_000 : 0);
    return system.slack + (isResponsive ? ttl * 0.34 : ttl * 1.01 + delays);
  }

  #isInForce({ until, isVoid, hold }: Reservation): boolean {
    return this.system.world.now < until && !isVoid() && !this.#isUnprotected(hold);
  }

  #isUnprotected(hold: Hold): boolean {
    return this.system.isUnprotected(hold);
  }

  /**
   * Computes `hold.held` without calling the getter. The getter itself reports a lost lock, which would hide an expiry timer that is late.
   */
  #isHeld(hold: Hold): boolean {
    const { hasEnded, lease, context } = hold;
    return !hasEnded && !lease.isGivenUp && lease.isValid() && context.clock.now() < this.#limits.get(hold)!.endsAt;
  }
}
