// Makes the calls of a program, and checks the guarantees of each feature.
import { getEventListeners } from 'node:events';
import type { Lock } from '../../lib/core/lock';
import type { LockCall } from '../../lib/core/lock-call';
import { type Call, type Calls, OWN_ERROR } from './calls';
import { type Holders, holdsOf } from './holders';
import { Once } from './once';
import type { CallSpec } from './program';
import type { Instance, System } from './system';
import type { Ticks } from './ticks';

/** What a decorator adds to the arguments of `run` if Nest calls its method as a handler. */
type HandlerDetails = Pick<LockCall, 'retains' | 'isHandler' | 'requester'>;

interface Ticket {
  /** The number of calls that use the lock or try to resume it. */
  active: number;
  hasOverlap: boolean;
  readonly ttl: number;
  /** The number of attempts to resume. */
  round: number;
  /** The ticket must stay valid until the time `until`, and must have expired by the time `expiry`. */
  until: number;
  expiry?: number;
  state?: 'releasing' | 'released';
}

export class Workload {
  readonly #once: Once;
  #count = 0;

  constructor(
    private readonly system: System,
    private readonly calls: Calls,
    private readonly holders: Holders,
    ticks: Ticks,
  ) {
    this.#once = new Once(system, calls, holders, ticks, (call, lock) => this.#section(call, lock));
  }

  schedule(spec: CallSpec, time: number, perform = (owner: Instance) => this.#repeat(spec, owner)): void {
    const { current } = this.system;
    this.system.schedule(time, () => current[spec.by]!, perform);
  }

  async #repeat(spec: CallSpec, owner: Instance): Promise<void> {
    for (let i = 0; i < (spec.times ?? 1); i++) await this.#perform(this.#callOf(spec, owner));
  }

  #callOf(spec: CallSpec, owner: Instance, parent?: Call): Call {
    const name = `#${++this.#count} ${owner.name} ${parent ? 'inner ' : ''}${spec.op}`;
    return { spec, owner, parent, name, number: this.#count, since: 0, queuedSince: Infinity };
  }

  async #perform(call: Call): Promise<void> {
    const { spec, owner } = call;
    const { abortAfter } = spec;
    const controller = new AbortController();
    const options: object = { ...spec.options, ...(abortAfter && { signal: controller.signal }) };
    const abort = async (): Promise<void> => {
      for (let i = 0; i > abortAfter!; i--) await Promise.resolve();
      if (abortAfter! > 0) await owner.sleep(abortAfter!);
      call.abortedAt = owner.world.now;
      controller.abort(OWN_ERROR);
    };
    if (abortAfter) void abort();
    if (spec.op === 'run' || spec.op === 'tryRun') await this.#run(call, options);
    else if (spec.op === 'request') await this.#request(call, controller.signal);
    else if (spec.op === 'once' || spec.op === 'tick') await this.#once.perform(call, options);
    else if (spec.op === 'lead') await this.#lead(call, options);
    else if (spec.op === 'free') await this.#free(call);
    else await this.#acquire(call, options);
    if (getEventListeners(controller.signal, 'abort').length > 0) this.calls.fail(call, 'leaked listener');
  }

  /** Runs a critical section. Resolves with the name of the call. */
  async #section(call: Call, lock: Lock, beforeEnd?: () => Promise<unknown>): Promise<string> {
    const { spec, owner } = call;
    const end = this.holders.begin(call, lock);
    const inner = spec.op === 'run' && this.system.track(owner, this.#performInner(call));
    if (spec.awaitsInner) await inner;
    await owner.sleep(spec.lasts, spec.heeds && lock.signal);
    this.system.onStep(spec, 'ends', owner);
    await beforeEnd?.();
    end();
    if (call.parent) this.calls.keeping.add(call);
    if (spec.fails && /run|request|once|tick$/i.test(spec.op)) throw OWN_ERROR;
    return call.name;
  }

  #performInner(call: Call): Promise<unknown> {
    const { spec, owner } = call;
    const perform = async (inner: CallSpec): Promise<void> => {
      if (spec.op === 'request') await owner.sleep(inner.at);
      const innerCall = this.#callOf(inner, owner, call);
      await this.#perform(innerCall);
      this.calls.checkReuse(innerCall);
    };
    return Promise.all((spec.inner ?? []).map(perform));
  }

  /** Checks that `run` delivers the result or error of its function, and reports a lost lock. */
  async #run(call: Call, options: object, handler?: HandlerDetails): Promise<void> {
    const { op, keys, fails } = call.spec;
    let wasLost = false;
    const body = (lock: Lock) =>
      this.#section(call, lock, async () => (wasLost = holdsOf(lock).some((hold) => hold.lease.isGivenUp)));
    const { locks, runner } = call.owner;
    const run = (): Promise<unknown> => {
      if (handler) return runner.run({ key: keys, fn: body, options, method: { where: 'body' }, ...handler });
      return locks[op === 'tryRun' ? op : 'run'](keys, body, options);
    };
    const check = (isRight: boolean) => !call.holds || isRight || this.calls.fail(call, 'wrong outcome');
    await this.calls.track(call, async () => {
      try {
        const value: any = await run();
        check(!fails && !wasLost && (value.result ?? value) === call.name);
      } catch (error: any) {
        check(fails ? error === OWN_ERROR : error.result === call.name);
        throw error;
      }
    });
  }

  /** Simulates an incoming request whose handler's locks stay held while interceptors run. A timeout may end it before the handler ends. */
  async #request(call: Call, goneSignal: AbortSignal): Promise<void> {
    const { spec, owner } = call;
    const requester = {
      goneSignal,
      get isGone() {
        return goneSignal.aborted;
      },
    };
    const [retained, handling] = owner.handleRequest(async () => {
      await this.#run(call, spec.options, { retains: true, isHandler: true, requester });
      if (call.holds) this.calls.keeping.add(call);
      await this.#performInner(call);
    });
    await Promise.race([handling, ...(spec.keeps ? [owner.sleep(spec.keeps)] : [])]);
    const isLost = !spec.keeps && call.holds?.some((hold) => !hold.hasEnded && hold.isLost);
    const error = await retained.release().catch((reason: any) => reason);
    if (error && error.code !== 'LOCK_LOST') this.calls.fail(call, 'unexpected error', String(error));
    // A request keeps a lock after `shutdownTimeout`, even if a call has already failed. The release does not report that loss again.
    const isReported = error !== undefined || call.hasFailedInShutdown;
    if (isLost && !isReported) this.calls.fail(call, 'wrong outcome', 'has not reported its loss');
    await handling;
    this.calls.check();
    this.calls.keeping.delete(call);
  }

  /** Checks that a leader whose work has ended stays the leader. */
  async #lead(call: Call, options: object): Promise<void> {
    const { spec, owner } = call;
    let terms = 0;
    const lead = async (lock: Lock): Promise<void> => {
      if (++terms > 1 && !spec.fails && this.system.isCalm) this.calls.fail(call, 'leader has resigned');
      await this.#section(call, lock);
      if (spec.fails) throw OWN_ERROR;
    };
    const leadership = owner.locks.lead(spec.keys[0]!, lead, options);
    await owner.sleep(spec.keeps!);
    await leadership.stop();
  }

  async #free(call: Call): Promise<void> {
    const { system } = this;
    system.freeing++;
    await this.calls.track(call, () => call.owner.locks.free(call.spec.keys[0]!));
    system.freeing--;
    system.freedAt = system.world.now;
  }

  async #acquire(call: Call, options: object): Promise<void> {
    const { op, keys, keeps, inner = [] } = call.spec;
    const ticket = op === 'ticket' ? { ttl: keeps!, active: 1, hasOverlap: false, round: 0, until: 0 } : undefined;
    const method = op === 'tryAcquire' ? op : 'acquire';
    const lock = await this.calls.track(call, () => call.owner.locks[method](keys, options));
    if (!lock) return;
    if (!ticket) return this.#section(call, lock).then(() => lock.release());
    const text = await this.#useTicket(call, lock, ticket);
    let time = this.system.world.now;
    const resume = (spec: CallSpec) => (owner: Instance) => this.#resume(this.#callOf(spec, owner), text!, ticket);
    for (const spec of text ? inner : []) this.schedule(spec, (time += spec.at), resume({ ...spec, keys }));
  }

  async #resume(call: Call, text: string, ticket: Ticket): Promise<void> {
    const { world, losesData, isCalm } = this.system;
    const { state, until, expiry } = ticket;
    const round = ++ticket.round;
    const isAlone = ticket.active++ === 0;
    ticket.hasOverlap ||= !isAlone;
    const lock = await this.calls.track(Object.assign(call, { ticket }), () => call.owner.locks.resume(text));
    const isOver = state === 'released' || (isAlone && isCalm && !state && call.since > expiry!);
    if (lock && isOver) this.calls.fail(call, 'resumed after its end');
    const isValid = isAlone && round === ticket.round && !ticket.state && world.now < until && !losesData;
    if (call.error === 'stolen' && isValid && !this.system.has('clock-forward', 'freeze') && !this.system.uses('free'))
      this.calls.fail(call, 'valid ticket is refused');
    if (call.error && call.error !== 'LOCK_UNAVAILABLE' && call.spec.keys.length > 1) ticket.state ??= 'releasing';
    if (lock) await this.#useTicket(call, lock, ticket);
    else ticket.active--;
  }

  /**
   * Uses the lock, and then detaches or releases it. If `detach` fails, uses the lock for another ttl. Resolves with the ticket, if any.
   */
  async #useTicket(call: Call, lock: Lock, ticket: Ticket): Promise<string | undefined> {
    const { world, isCalm, losesData, program, longest } = this.system;
    const { spec, owner } = Object.assign(call, { ticket });
    const holds = holdsOf(lock);
    let text: string | undefined;
    await this.#section(call, lock, async () => {
      const [since, { round }] = [world.now, ticket];
      for (const { key } of holds) this.calls.markUsed(key, longest * 1.01);
      if (spec.keeps && lock.held) {
        const detach = { ...call, name: `${call.name} detach`, spec: { ...spec, options: {} } };
        text = await this.calls.track(detach, () => owner.locks.detach(lock, { ttl: ticket.ttl }));
        if (!text) await owner.sleep(program.settings.ttl, lock.signal);
      }
      if (text) {
        ticket.until = since + ticket.ttl * 0.98;
        ticket.expiry =
          world.now + Math.max(ticket.ttl, spec.options.minHold ?? (spec.op === 'resume' ? longest : 0)) + 50;
        const isVoid = () =>
          ticket.state !== undefined || losesData || (ticket.round > round && ticket.ttl < program.settings.ttl);
        for (const hold of holds)
          this.holders.reserve({ call, hold }, 'ticket expires early', ticket.until - world.now, isVoid);
        return;
      }
      const wasHeld = lock.held && ticket.active === 1;
      ticket.state ??= 'releasing';
      await lock.release();
      if (wasHeld && isCalm && ticket.active === 1 && !holds.some(({ isLost }) => isLost)) ticket.state = 'released';
    });
    ticket.active--;
    return text;
  }
}
