// Models the schedule of the simulated job, and checks that its ticks start and are reported.
import { subscribe } from 'node:diagnostics_channel';
import type { JobEvent } from '../../lib/core/holding/events';
import type { jobsOf } from '../../lib/core/jobs/jobs';
import type { Tick, TickSchedule, TickTimes } from '../../lib/core/jobs/tick';
import type { Call, Calls } from './calls';
import { START, type System } from './system';
import { EPOCH } from './world';

const MAX_SKEW = 300_000;

/** The events of the current run, by the name of the call. */
const events = new Map<string | undefined, JobEvent[]>();
subscribe('nestlock:job', (event) => events.get((event as JobEvent).name)?.push(event as JobEvent));

/** One instance's responsibility for a tick. `time` is a Unix timestamp; the other times are those of the simulation. */
interface Duty {
  readonly call: Call;
  readonly time: number;
  readonly since: number;
  /** The end of the tick's window. */
  readonly until: number;
  endedAt?: number;
}

export class Ticks {
  readonly #duties: Duty[] = [];
  /** The runs of the job. `until` includes the time for which the lock may remain. */
  readonly #runs: { readonly time: number; readonly since: number; readonly until: number }[] = [];
  /** For each tick with a request to record it, whether the store has confirmed the record. */
  readonly #records = new Map<number, boolean>();

  constructor(
    private readonly system: System,
    private readonly calls: Calls,
  ) {
    events.clear();
    system.onRemember = (time, confirmed) => {
      this.#records.set(time, this.#records.get(time) ?? false);
      confirmed.then(
        () => this.#records.set(time, true),
        () => undefined,
      );
    };
  }

  /** Whether any instance has tried to record a tick. */
  get hasRecord(): boolean {
    return this.#records.size > 0;
  }

  /** Computes the tick as lib/nest/jobs/ does. For an instance that boots, resolves with the tick to catch up, if any. */
  async tickOf(call: Call): Promise<Tick | undefined> {
    const { world, program } = this.system;
    const { period, isInterval, takeover, catchUp } = program.job!;
    const { owner, spec, name } = call;
    const now = owner.unixTime;
    events.set(name, []);
    if (isInterval) return { time: now, next: now + period, tolerance: 0.9 * period, period, takeover };
    const lastTick = (at: number): TickTimes => {
      const time = at - ((at - EPOCH - START) % period);
      return { time, next: time + period, tolerance: Math.min(period / 2, MAX_SKEW), period: 0 };
    };
    const schedule: TickSchedule = { lastTick, tickAt: lastTick };
    const { time } = lastTick(now + 50);
    const hasEvidence = [...this.#records].some(([other, isConfirmed]) => other < time && isConfirmed);
    const window = Math.min(period, Math.max(hasEvidence ? (catchUp ?? 0) : 0, spec.boots ? 0 : MAX_SKEW));
    const duty: Duty = { call, time, since: world.now, until: time - EPOCH + window };
    this.#duties.push(duty);
    if (!spec.boots) return { ...lastTick(time), takeover, catchUp, schedule };
    const jobs = owner.copy.get<typeof jobsOf>('core/jobs/jobs', 'jobsOf').get(owner.locks)!;
    const due = await jobs.findMissed('job', { where: name }, schedule, catchUp);
    if (!due) duty.endedAt = world.now;
    return due && { ...due, takeover, catchUp, schedule, isCatchUp: true };
  }

  onStart(call: Call, { time, isCatchUp }: Tick): void {
    const { world, program } = this.system;
    this.#runs.push({ time, since: world.now, until: world.now + call.spec.lasts + this.#recovery });
    if (isCatchUp && ![...this.#records.keys()].some((other) => other < time))
      this.calls.fail(call, 'catch-up without evidence');
    // Without takeover, only the requests of one attempt can delay a start beyond the window.
    const until = time - EPOCH + Math.max(program.job!.catchUp ?? 0, isCatchUp ? 0 : MAX_SKEW);
    if (!program.job!.takeover && world.now > until + this.#recovery) this.calls.fail(call, 'tick after its window');
  }

  /** Checks that the call has published one event, and returns its outcome. */
  onEnd(call: Call, hasStarted: boolean): JobEvent['outcome'] | undefined {
    const [event, ...others] = events.get(call.name)!;
    const duty = this.#duties.find((each) => each.call.name === call.name);
    if (duty) duty.endedAt = this.system.world.now;
    if (!event || others.length > 0 || hasStarted !== /succeeded|failed/.test(event.outcome))
      this.calls.fail(call, 'wrong job event', `${others.length} more, ${event?.outcome}`);
    return event?.outcome;
  }

  /** How long after a fault the lock and the connections may still be unusable, in ms. */
  get #recovery(): number {
    const { system } = this;
    if (system.isCalm) return 5_000 + system.slack; // a short run keeps its lock
    const delays = system.durationOf('pause', 'suspend', 'freeze', 'clock-back');
    return 2 * system.longest + 4 * system.store.commandTimeout + 20_000 + delays;
  }

  /** Checks that every tick has started for which an instance and the store were healthy. Call it when all calls have ended. */
  check(): void {
    const { system } = this;
    if (
      system.has('split', 'freeze') ||
      system.program.calls.some(({ op, keys }) => op !== 'tick' && keys[0] === 'job')
    )
      return;
    for (const { call, time, since, until } of this.#duties) {
      if (this.#runs.some((run) => run.time === time)) continue;
      const recovery = system.isCalm ? system.slack : this.#recovery;
      const faults = system.injected.filter((fault) => fault.since < until);
      const healthyAt = Math.max(since + system.slack, ...faults.map((fault) => fault.until + recovery));
      if (healthyAt >= until || call.owner.isDead || call.owner.closingSince < until) continue;
      // A store that has lost its data may have lost the evidence.
      if (system.losesData && (call.spec.boots || healthyAt > time - EPOCH + MAX_SKEW)) continue;
      const isBlocked = this.#runs.some((run) => run.time < time && run.since < until && run.until > since);
      const rivals = this.#duties.filter((other) => other.time <= time && other.call.owner !== call.owner);
      const hasDied = ({ call: { owner }, since: from, endedAt = Infinity }: Duty): boolean =>
        from < until && Math.min(owner.diedAt, owner.closingSince) <= endedAt && endedAt + recovery > since;
      // A winner that loses its lock after the store has recorded the tick cannot start it. That winner must report the tick.
      const isReported = this.#duties.some(
        (other) => other.time === time && events.get(other.call.name)![0]?.outcome === 'missed',
      );
      const hasLostLock = !system.isCalm && this.#records.has(time) && isReported;
      if (!isBlocked && !rivals.some(hasDied) && !hasLostLock) this.calls.fail(call, 'missed tick');
    }
  }
}
