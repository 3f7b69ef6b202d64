// Models the schedule of the simulated job, and checks that its ticks start and are reported.
import { subscribe } from 'node:diagnostics_channel';
import type { JobEvent } from '../../lib/core/holding/events';
import type { JobHistory } from '../../lib/core/jobs/find-tick';
import type { Tick, TickSchedule, TickTimes } from '../../lib/core/jobs/tick';
import type { Call, Calls } from './calls';
import { START, type System } from './system';
import { EPOCH } from './world';

const [MAX_SKEW, EARLY] = [300_000, 50];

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
  readonly #histories = new Map<object, JobHistory>();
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

  /**
   * Classifies a timer's call with nestlock's own `JobHistory`. For an instance that boots, resolves with the tick to catch up, if any.
   * Resolves with `undefined` for a call outside the schedule.
   */
  async tickOf(call: Call): Promise<Tick | undefined> {
    const { isInterval, takeover, catchUp } = this.system.program.job!;
    const { owner, spec, name } = call;
    const schedule = this.#schedule;
    events.set(name, []);
    const duty = isInterval
      ? undefined
      : this.#addDuty(call, schedule.lastTick(owner.unixTime + (spec.boots ? 0 : EARLY)).time);
    const due = spec.boots && (await owner.jobs.findMissed('job', { where: name }, schedule, catchUp));
    if (spec.boots && !due) return void (duty!.endedAt = this.system.world.now);
    const History = owner.copy.get<typeof JobHistory>('core/jobs/find-tick', 'JobHistory');
    if (!this.#histories.has(owner)) this.#histories.set(owner, new History());
    const [now, timer] = [owner.unixTime, isInterval ? 'interval' : 'cron'] as const;
    const facts = {
      key: 'job',
      now,
      bootedAt: 0,
      schedule,
      timer,
      timers: { count: 1, firedAt: now },
      isAwaited: false,
    };
    const found = this.#histories.get(owner)!.findTick({ ...facts, due });
    // After a long pause, a process makes several calls for one tick. Only the first is responsible for the tick.
    if (duty && (!found || !/scheduler|catch-up/.test(found.origin)))
      this.#duties.splice(this.#duties.indexOf(duty), 1);
    if (!found) return undefined;
    return { ...found, takeover, catchUp, schedule: isInterval ? undefined : schedule };
  }

  get #schedule(): TickSchedule {
    const { period, isInterval } = this.system.program.job!;
    const lastTick = (at: number): TickTimes => {
      if (isInterval) return { time: at, next: at + period, tolerance: 0.9 * period, period };
      const time = at - ((at - EPOCH - START) % period);
      return { time, next: time + period, tolerance: Math.min(period / 2, MAX_SKEW), period: 0 };
    };
    const tickAt = (at: number): TickTimes | undefined => {
      const tick = lastTick(at + EARLY);
      return at - tick.time > MAX_SKEW ? undefined : tick;
    };
    return { lastTick, tickAt };
  }

  #addDuty(call: Call, time: number): Duty {
    const { period, catchUp = 0 } = this.system.program.job!;
    const hasEvidence = [...this.#records].some(([other, isConfirmed]) => other < time && isConfirmed);
    const window = Math.min(period, Math.max(hasEvidence ? catchUp : 0, call.spec.boots ? 0 : MAX_SKEW));
    const duty = { call, time, since: this.system.world.now, until: time - EPOCH + window };
    this.#duties.push(duty);
    return duty;
  }

  onStart(call: Call, { time, origin }: Tick): void {
    const { world, program } = this.system;
    const isCatchUp = origin === 'catch-up';
    this.#runs.push({ time, since: world.now, until: world.now + call.spec.lasts + this.#recovery });
    if (isCatchUp && ![...this.#records.keys()].some((other) => other < time))
      this.calls.fail(call, 'catch-up without evidence');
    // Without takeover, only the requests of one attempt can delay a start beyond the window. A late timer has its own window.
    const from = call.since > time - EPOCH + MAX_SKEW ? call.since : time - EPOCH;
    const until = Math.max(time - EPOCH + (program.job!.catchUp ?? 0), isCatchUp ? time - EPOCH : from + MAX_SKEW);
    if (!program.job!.takeover && world.now > until + this.#recovery) this.calls.fail(call, 'tick after its window');
  }

  /** Checks that the call has published one event, and returns its outcome. */
  onEnd(call: Call, { origin }: Tick, hasStarted: boolean): JobEvent['outcome'] | undefined {
    const [event, ...others] = events.get(call.name)!;
    const duty = this.#duties.find((each) => each.call.name === call.name);
    if (duty) duty.endedAt = this.system.world.now;
    if (origin === 'repeat' && !hasStarted && !event) return undefined; // the first call reports the tick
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
