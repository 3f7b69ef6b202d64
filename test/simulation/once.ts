// Makes the calls of `once` and of `@OncePerTick`, and checks that work is neither repeated nor skipped.
import type { Lock } from '../../lib/core/lock';
import type { LockCall } from '../../lib/core/lock-call';
import type { Call, Calls } from './calls';
import { type Holders, holdsOf } from './holders';
import type { System } from './system';
import type { Ticks } from './ticks';

/** What a decorator adds to the arguments of `once`. */
type CallDetails = Partial<Omit<LockCall, 'key' | 'fn' | 'options'>>;

export class Once {
  /** The times of the ticks whose work has started (`#started`) or was reported as done (`#done`). A plain `once` call uses the time 0. */
  readonly #started = new Set<number>();
  readonly #done = new Set<number>();
  /** For each key, the last time at which work ended while its lock was still held. */
  readonly #endedAt = new Map<string, number>();

  constructor(
    private readonly system: System,
    private readonly calls: Calls,
    private readonly holders: Holders,
    private readonly ticks: Ticks,
    private readonly section: (call: Call, lock: Lock) => Promise<unknown>,
  ) {}

  async perform(call: Call, options: object): Promise<void> {
    const { system, calls } = this;
    const { world, program, losesData, slack } = system;
    const key = call.spec.keys[0]!;
    const tick = call.spec.op === 'tick' ? await this.ticks.tickOf(call) : undefined;
    if (call.spec.op === 'tick' && !tick) return;
    const { time = 0, next = 0, period = 0, takeover = true, catchUp } = tick ?? {};
    if (tick)
      call = {
        ...call,
        spec: {
          ...call.spec,
          options: (options = { waitTimeout: takeover ? Math.max(0, next - call.owner.unixTime) : 0 }),
        },
      };
    const isFlawless =
      program.faults.length === 0 && !program.calls.some(({ op, options }) => op === 'free' || options.maxHold);
    let hasStarted = false;
    const work = async (lock: Lock): Promise<void> => {
      const hold = holdsOf(lock)[0]!;
      hasStarted = true;
      if (tick) this.ticks.onStart(call, tick);
      // With `takeover` alone, a tick that fires during a successful run must be skipped, so running it counts as repeated work.
      const hasJustEnded = takeover && !catchUp && (this.#endedAt.get(key) ?? 0) > (tick ? call.since + slack : 0);
      const isRepeated = (takeover ? this.#done : this.#started).has(time) || (isFlawless && hasJustEnded);
      if (isRepeated && !losesData && !system.isUnprotected(hold)) calls.fail(call, 'repeated work');
      const ticks = [...this.#started.add(time)].filter(Boolean);
      if (period && !takeover && system.isCalm && ticks.length > (time - ticks[0]!) / period + 1.11)
        calls.fail(call, 'too many runs');
      await this.section(call, lock);
      calls.keeping.add(call);
      if (lock.held) this.#endedAt.set(key, world.now);
      if (!takeover && isFlawless)
        this.holders.reserve(
          { call, hold },
          'short run',
          Math.min(4_000 - call.spec.lasts, (time + next) / 2 - call.owner.unixTime),
          () => false,
        );
    };
    const once = async (details: CallDetails) =>
      call.owner.runner.once({ key, fn: work, options, method: { where: 'work' }, ...details }, '1d');
    const method = { where: '', template: call.name };
    const result = await calls.track(call, () =>
      call.spec.keeps ? this.#inRequest(call, once) : once(tick ? { tick, method } : {}),
    );
    const outcome = tick && this.ticks.onEnd(call, tick, hasStarted);
    world.log?.(`${call.name} returns ${JSON.stringify(result)}`);
    calls.markUsed(key, call.spec.options.minHold); // `minHold` also applies to a call that acquires the lock and then skips its work
    if (result?.ran) this.#done.add(time);
    // A call may be skipped only after an earlier run. Without `takeover`, a run is recorded before it starts, so the record
    // also justifies a skipped call.
    const isExplained = takeover ? this.#endedAt.has(key) : this.ticks.hasRecord;
    // With `takeover`, a call that has waited until the next tick cannot tell which tick holds the lock.
    const isSkipped = tick
      ? outcome === 'skipped' && !(takeover && call.owner.unixTime >= time + 0.99 * (next - time))
      : result?.ran === false;
    if (isSkipped && !isExplained) calls.fail(call, 'skipped work');
  }

  /** Calls `once` as a request handler does: the success is recorded after the interceptors, outside the critical section. */
  async #inRequest<T>({ owner, spec }: Call, once: (details: CallDetails) => Promise<T>): Promise<T> {
    let record: (() => Promise<void>) | undefined;
    const deferRecord = (each: typeof record) => (record = each);
    const [retained, result] = owner.handleRequest(() => once({ retains: true, isHandler: true, deferRecord }));
    const intercepted = result.then(async () => record && owner.sleep(spec.keeps!).then(record));
    return intercepted.finally(() => retained.release()).then(() => result);
  }
}
