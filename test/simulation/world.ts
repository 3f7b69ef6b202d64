import type { Process } from './process';

/** The Unix time at which every run starts, in ms. */
export const EPOCH = 1_800_000_000_000;
const MAX_STEPS = 400_000;

export interface Event {
  time: number;
  /** The process that runs the action. Events of a paused process are deferred, and those of a killed process are dropped. */
  readonly owner: Process | undefined;
  readonly action: () => unknown;
  /** Whether the timer keeps its process alive. Undefined unless the event is a timer that nestlock has set. */
  hasRef?: boolean;
}

/** Resolves when all pending promise callbacks have run. */
const drain = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** The scheduler. Virtual time, in ms, jumps from one event to the next. */
export class World {
  now = 0;
  /** The pending events, sorted by descending time, so the next event is the last element. */
  readonly events: Event[] = [];
  /** The first violation of each invariant. */
  readonly violations = new Map<string, string>();
  afterStep = (): void => undefined;
  /** Appends a line to the trace. Undefined if no trace is recorded. */
  readonly log: ((text: string) => void) | undefined;
  #steps = 0;

  constructor(trace?: string[]) {
    this.log = trace && ((text) => trace.push(`${this.now.toFixed(2).padStart(10)} ${text}`));
  }

  fail(invariant: string, details: string): void {
    if (this.violations.has(invariant)) return;
    this.violations.set(invariant, details);
    this.log?.(`VIOLATION ${invariant}: ${details}`);
  }

  at(time: number, owner: Process | undefined, action: () => unknown): Event {
    return this.#insert({ time: Math.max(time, this.now), owner, action });
  }

  cancel(event: Event): void {
    const index = this.events.lastIndexOf(event);
    if (index >= 0) this.events.splice(index, 1);
  }

  move(event: Event, time: number): void {
    this.cancel(event);
    this.#insert(Object.assign(event, { time }));
  }

  /** Runs events until the time `until`, or until `isDone` returns true. */
  async run(until: number, isDone = () => false): Promise<void> {
    await drain();
    while (!isDone()) {
      const event = this.events.at(-1);
      if (!event || event.time > until) return void (this.now = Math.max(this.now, until));
      this.events.pop();
      const { owner, time } = event;
      if (owner?.isDead) continue;
      this.now = time;
      if (owner && owner.pausedUntil > time) this.move(event, owner.pausedUntil);
      else {
        if (++this.#steps > MAX_STEPS) throw new Error(`Livelock: more than ${MAX_STEPS} events`);
        event.action();
        if (owner) await drain();
        this.afterStep();
      }
    }
  }

  #insert(event: Event): Event {
    let index = this.events.length;
    while (index > 0 && this.events[index - 1]!.time <= event.time) index--;
    this.events.splice(index, 0, event);
    return event;
  }
}
