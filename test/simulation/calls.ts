// The invariants of waiting calls: their order, their deadlines and their errors.
import type { Hold } from '../../lib/core/holding/hold';
import type { CallSpec } from './program';
import type { StoredLock } from './stores/store';
import { type Instance, PROGRAMMING_ERROR, type System } from './system';

/** The error that simulated application code throws from a critical section, and uses as its abort reason. */
export const OWN_ERROR = new Error('the error of the application');

export interface Call {
  readonly spec: CallSpec;
  readonly owner: Instance;
  readonly name: string;
  /** The enclosing call, if this call is made inside another call's critical section or by an interceptor of a simulated request. */
  readonly parent?: Call | undefined;
  /** The state that all calls on the same detached lock share. */
  ticket?: { active: number; hasOverlap: boolean } | undefined;
  readonly number: number;
  since: number;
  /** The time since which other calls of this process have continuously awaited or used one of this call's keys. Infinity if none did. */
  queuedSince: number;
  abortedAt?: number;
  /** The locks of the call, from the start of its critical section. */
  holds?: readonly Hold[];
  /** The `reason` or `code` of the error with which the call has failed. */
  error?: string;
  /** Whether this call or one of its inner calls has failed after `shutdownTimeout` had aborted this call's locks. */
  hasFailedInShutdown?: boolean;
}

/** The use of one key by a call that has acquired its lock. */
export interface Use {
  readonly call: Call;
  readonly hold: Hold;
  /** The time since which the store has had no record of the lock, although `held` is still true. */
  missingSince?: number | undefined;
}

export const isShared = ({ spec }: Pick<Call, 'spec'>): boolean => 'mode' in spec.options || 'permits' in spec.options;

export class Calls {
  /** The calls that have no lock yet, oldest first. */
  readonly waiting = new Set<Call>();
  /** The keys that application code is using. */
  readonly uses = new Set<Use>();
  /** The calls whose locks stay held after their critical section has ended: `request` calls, `once` calls and nested calls. */
  readonly keeping = new Set<Call>();
  /** For each key, the time until which the application has used the lock, or may have left the lock in the store. */
  readonly #usedUntil = new Map<string, number>();
  /** For each key, when a call last stopped waiting (`#awaitedAt`), and when the store last had a holder or waiter (`#storedAt`). */
  readonly #awaitedAt = new Map<string, number>();
  readonly #storedAt = new Map<string, number>();
  /** How long a call may wait for a lock that nobody uses, in ms. */
  readonly #idleLimit: number;

  constructor(private readonly system: System) {
    const { faults, calls, store } = system.program;
    // A shutdown, a ticket or a tick can shorten a lease. PostgreSQL and MongoDB do not announce this, so waiters may notice it 2 s late.
    const mayShorten = (faults.length > 0 || system.uses('ticket', 'tick')) && /^(postgres|mongodb)$/.test(store);
    // A killed waiter may keep its turn for 500 ms. A reader waits until that waiter's mark has expired.
    const turn = calls.some((spec) => isShared({ spec }) || spec.inner) ? 5_000 : 600;
    const kills = faults.filter(({ kind }) => kind === 'kill').length;
    this.#idleLimit = system.slack + (mayShorten ? 2_000 : 0) + kills * turn;
  }

  markUsed(key: string, ms = 0): void {
    this.#usedUntil.set(key, Math.max(this.#usedUntil.get(key) ?? 0, this.system.world.now + ms));
  }

  /** Records that the store has a holder or a waiter for the key. The lock of a killed process counts as used until it expires. */
  observe(key: string, holders: StoredLock): void {
    const { world, hasOnlyExits, isCalm } = this.system;
    this.#storedAt.set(key, world.now);
    const untilNextEvent = (world.events.at(-1)?.time ?? Infinity) - world.now;
    if (hasOnlyExits && !isCalm)
      for (const left of holders.values()) this.markUsed(key, Math.min(left, untilNextEvent));
  }

  /** Reports a violation by the call. */
  fail({ name }: Call, invariant: string, details = ''): void {
    this.system.world.fail(invariant, `${name} ${details}`);
  }

  /** Runs `work`, which calls the lock service, and checks that any error is an expected one. Resolves with `undefined` after an error. */
  async track<T>(call: Call, work: () => Promise<T>): Promise<T | undefined> {
    const { world, isCalm } = this.system;
    const { spec, owner } = call;
    const isNeighbour = (other: Call) =>
      other.owner === owner && other.spec.keys.some((key) => spec.keys.includes(key));
    const neighbours = [...this.waiting, ...this.keeping, ...[...this.uses].map((use) => use.call)].filter(isNeighbour);
    call.queuedSince = Math.min(...neighbours.map(({ since, queuedSince }) => Math.min(since, queuedSince)));
    this.waiting.add(Object.assign(call, { since: world.now }));
    this.system.onStep(spec, 'calls', owner);
    world.log?.(`${call.name} calls ${spec.keys.join()} ${JSON.stringify(spec.options)}`);
    try {
      const result = await work();
      if (!call.holds && (spec.op === 'tryRun' || result === null)) this.#checkBusy(call);
      return result;
    } catch (error: any) {
      const kind = (call.error = error === OWN_ERROR ? 'own' : String(error.reason ?? error.code));
      world.log?.(`${call.name} rejects: ${kind}: ${error.message}`);
      const outer = call.parent ?? call;
      outer.hasFailedInShutdown ||= (outer.holds ?? []).some((hold) => hold.isLost && hold.loss!.reason === 'shutdown');
      // Until `shutdownTimeout` has passed, a shutdown must serve the calls that a running critical section awaits.
      const isAwaited = call.parent?.spec.op === 'run' && call.parent.spec.awaitsInner;
      const refusedFrom = owner.closingSince + (isAwaited ? this.system.shutdownTimeout * 0.99 : 0);
      const isExpected =
        ['own', 'LOCK_TIMEOUT', 'maxHold'].includes(kind) ||
        (spec.options.maxHold && /lost before the work began/.test(error.message)) ||
        (call.parent && ['LOCK_REENTRY', 'released'].includes(kind)) ||
        (refusedFrom <= world.now && /shutdown|NOT_READY/.test(kind) && !(isCalm && spec.op === 'free')) ||
        (kind === 'stolen' && (call.ticket || this.system.uses('free'))) ||
        (!isCalm &&
          !this.system.isSteadySince(Math.min(call.since, call.queuedSince)) && // a healthy store never fails a call
          !(this.system.isBrief && (kind === 'stolen' || /could not be acquired/.test(error.message))) &&
          /^LOCK_(LOST|UNAVAILABLE)$/.test(error.code) &&
          !(/^(free|once|tick)$/.test(spec.op) && error.message.startsWith('The backend was closed')));
      if (!isExpected) this.fail(call, 'unexpected error', `${kind}: ${error.message}`);
      for (let cause = error.cause; cause; cause = cause.cause)
        if (PROGRAMMING_ERROR.test(String(cause))) this.fail(call, 'wrapped exception', String(cause.stack));
      if (kind === 'LOCK_TIMEOUT') this.#checkBusy(call);
      return undefined;
    } finally {
      this.stopWaiting(call);
      this.keeping.delete(call);
    }
  }

  stopWaiting(call: Call): void {
    const { system } = this;
    const { world, isCalm, slack, store } = system;
    this.check();
    if (!this.waiting.delete(call)) return;
    const { keys, op, options } = call.spec;
    for (const key of keys) this.#awaitedAt.set(key, world.now);
    // Each store request may take `commandTimeout`. With a database or `grace`, allow twice that, because a retry may start just before the
    // timeout.
    const isDefaultRedis = /^redis(-polling)?$/.test(system.program.store);
    const timeout = store.commandTimeout * (isDefaultRedis ? 1 : 2);
    // Count the store requests that the call may wait for. `detach` also awaits a pending renewal, and an interceptor may await a release.
    const requests =
      keys.length + ({ once: 2, tick: 3, free: 1 }[op as string] ?? (call.ticket || call.parent ? 1 : 0));
    const pauses = system.durationOf('pause', 'suspend', 'freeze');
    const retries = op === 'tick' ? system.program.settings.ttl : 0; // recording a tick is retried for up to one ttl
    const delay = isCalm ? 0 : (requests + (pauses && system.program.faults.length)) * timeout + pauses + retries;
    // A tick may wait for its record, and is retried until the next tick.
    const { period = 0, catchUp } = op === 'tick' ? system.program.job! : {};
    const wait = Math.max(options.waitTimeout ?? 0, isCalm && !catchUp ? Math.min(period, 4_500) : period);
    // By default, each new Redis server delays a lock request by 2 s, after which its timeout starts again.
    const newServers = system.program.faults.filter(({ kind }) => kind === 'failover' || kind === 'wipe');
    const restoring = isDefaultRedis ? newServers.length * (2_000 + timeout) : 0;
    const limit = (wait + delay + restoring) * 1.01 + slack + 200;
    if (world.now - call.since > limit) this.fail(call, 'late result', `has exceeded ${limit.toFixed(0)} ms`);
  }

  /** Checks that a call has overtaken no earlier caller of its process, and no caller of another process that has waited for long. */
  checkOrder(call: Call, hold: Hold): void {
    const { world, isCalm, slack, program } = this.system;
    const isPlain = ({ parent, spec }: Call) =>
      !parent && spec.keys.length === 1 && /^(try)?(run|acquire)$/i.test(spec.op);
    if (!isPlain(call) || !isCalm || this.system.isUnprotected(hold)) return;
    const { claim } = hold.lease;
    for (const other of this.waiting) {
      const { keys, options } = other.spec;
      if (other.number >= call.number || keys[0] !== hold.key || !isPlain(other) || (isShared(call) && isShared(other)))
        continue;
      if (other.abortedAt !== undefined) continue; // an aborted call has left the queue, although it may not have rejected yet
      if (world.now - other.since > (options.waitTimeout ?? 0) * 0.99 - 2) continue;
      // A caller first waits in its own process, for the `minHold` of an earlier call.
      const own = program.calls.filter((each) => each.by === other.spec.by && each.keys.includes(hold.key));
      const minHold = Math.max(0, ...own.map((each) => each.options.minHold ?? 0));
      const isOverdue =
        other.queuedSince === Infinity &&
        world.now - other.since < 2_500 && // after 2.5 s, a waiter may have removed the mark that reserves its turn in the store
        !isShared(other) && // a waiter for a shared lock reserves its turn in the store only when it is next woken
        claim.wait &&
        this.system.claimedAt(claim.holder) > other.since + minHold + 500 + slack;
      if (other.owner === call.owner || isOverdue) this.fail(call, 'order', `has overtaken ${other.name}`);
    }
  }

  /** Checks that a call of an interceptor has reused the exclusive locks that its request keeps, instead of waiting for them. */
  checkReuse(call: Call): void {
    const { spec, holds } = call.parent!;
    const kept = holds?.filter(({ mode, hasEnded, isLost }) => mode === 'exclusive' && !hasEnded && !isLost);
    const isKept = (key: string) => kept?.some((hold) => hold.key === key);
    const needsOnlyKept = spec.op === 'request' && spec.inner!.every(({ keys }) => keys.every(isKept));
    const hasOutlasted = spec.inner!.every(({ lasts }) => lasts * 1.01 + 250 < call.spec.options.waitTimeout!);
    if (call.error === 'LOCK_TIMEOUT' && needsOnlyKept && hasOutlasted && this.system.isCalm)
      this.fail(call, 'wait for its own request');
  }

  /** Checks that no call waits for a lock that nobody uses. */
  check(): void {
    const { world } = this.system;
    for (const call of this.waiting) if (call.owner.isDead) this.waiting.delete(call);
    // A critical section keeps all its keys until its re-entrant calls have settled.
    for (const { spec, parent, owner } of [...this.keeping, ...[...this.uses].map(({ call }) => call)])
      for (const key of owner.isDead ? [] : [...spec.keys, ...(parent?.spec.keys ?? [])]) this.markUsed(key);
    if (!this.system.hasOnlyExits) return;
    // Count the keys of a waiting multi-key call as used, because the call may already hold some of them.
    for (const { spec } of this.waiting) if (spec.keys.length > 1) for (const key of spec.keys) this.markUsed(key);
    for (const call of this.waiting) {
      const { op, options } = call.spec;
      if (op === 'tick' && (!options.waitTimeout || call.owner.closingSince < Infinity)) continue; // waits for the record or a retry
      const since = Math.max(call.since, this.#usedUntil.get(call.spec.keys[0]!) ?? 0);
      if (world.now - since > this.#idleLimit)
        this.fail(call, 'idle lock', `waits for a lock that is unused since ${since.toFixed(0)}`);
    }
  }

  /** Checks that a lock that is reported as busy was in use or awaited, and that the call has waited for its `waitTimeout`. */
  #checkBusy(call: Call): void {
    const { world, isCalm, slack, program } = this.system;
    if (world.now - call.since < (call.spec.options.waitTimeout ?? 0) * 0.99 - 2) this.fail(call, 'early timeout');
    // Skip the check if `#storedAt` is incomplete, or if a frozen process may count its own expired lock as held.
    if (!isCalm && (program.store === 'memory' || this.system.has('split', 'freeze'))) return;
    // During an outage, a lock may be reported as busy because of a reply to an earlier call of the same process, so look back to
    // `queuedSince`. Other waiters are then no evidence that the lock was busy.
    const since = (isCalm ? call.since : Math.min(call.since, call.queuedSince)) - slack;
    const records = [this.#usedUntil, isCalm ? this.#awaitedAt : this.#storedAt];
    const wasBusy = (key: string): boolean =>
      records.some((times) => (times.get(key) ?? -Infinity) >= since) ||
      (isCalm && [...this.waiting].some((other) => other !== call && other.spec.keys.includes(key)));
    if (!call.spec.keys.some(wasBusy)) this.fail(call, 'busy without a holder');
  }
}
