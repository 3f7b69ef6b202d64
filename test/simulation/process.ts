import type { Clock, createClock } from '../../lib/core/runtime/clock';
import { Random } from '../tools/chaos/random';
import { type Copy, copyFor } from './copies';
import { EPOCH, type Event, type World } from './world';

/** Returns a generator whose first numbers are unrelated to those of neighbouring seeds. */
export function seeded(seed: number): Random {
  const random = new Random(seed);
  for (let i = 0; i < 16; i++) random.chance(50);
  return random;
}

export interface ProcessOptions {
  readonly seed: number;
  /** The average one-way delay of the network, in ms. */
  readonly latency: number;
  /** Whether the process has its own clock origin and rate. */
  readonly hasOwnClock: boolean;
  /** Whether the process runs the previous release instead of `lib/`. */
  readonly isOld?: boolean;
}

/** A simulated process: a copy of nestlock, a clock, and the state of its network. */
export class Process {
  readonly name: string;
  readonly random: Random;
  readonly copy: Copy;
  readonly clock: Clock;
  /** The speed of the process's clock, relative to the store's clock. */
  readonly rate: number;
  isDead = false;
  pausedUntil = 0;
  /**
   * The time at which each network fault ends. `cut` holds back all packets, `mute` holds back replies, `slow` delays packets, and `refuse`
   * refuses connections.
   */
  readonly until = { cut: 0, mute: 0, slow: 0, refuse: 0 };
  /** For each open connection, a function that closes it. */
  readonly connections = new Set<() => void>();
  /** The total time for which each clock has been stopped, in ms, including the whole current stop, which ends at `until`. */
  readonly #stopped = { monotonic: 0, wall: 0, until: 0 };

  constructor(
    readonly world: World,
    index: number,
    readonly options: ProcessOptions,
  ) {
    this.name = `${options.isOld ? 'old' : 'p'}${index}`;
    this.random = seeded(options.seed * 16 + index + 1);
    const origin = options.hasOwnClock ? this.fraction() * 1e6 : 0;
    const rate = (this.rate = options.hasOwnClock ? 1 + (this.fraction() - 0.5) * 0.008 : 1);
    this.copy = copyFor(this, index);
    const create = this.copy.get<typeof createClock>('core/runtime/clock', 'createClock');
    const read = (clock: 'monotonic' | 'wall') => () =>
      origin + (Math.max(world.now, this.#stopped.until) - this.#stopped[clock]) * rate;
    this.clock = {
      now: create(read('monotonic'), read('wall')).now,
      setTimeout: (callback, ms) => {
        const timer = this.after(Math.max(1, ms) / rate + this.fraction() * 0.3, callback);
        return Object.assign(timer, {
          hasRef: true,
          ref: () => (timer.hasRef = true),
          unref: () => (timer.hasRef = false),
        });
      },
      clearTimeout: (timer) => world.cancel(timer as Event),
    };
  }

  /** The Unix time in ms. It has no skew: scheduled jobs simulate skew by firing at different times. */
  get unixTime(): number {
    return Math.floor(EPOCH + this.world.now);
  }

  fraction(): number {
    return this.random.between(0, 999_999) / 1e6;
  }

  after(ms: number, action: () => unknown): Event {
    return this.world.at(this.world.now + ms, this, action);
  }

  /** Sleeps in application code. Ends early if the signal aborts. */
  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    if (ms === 0 || signal?.aborted) return;
    let wake!: () => void;
    const woken = new Promise<void>((resolve) => (wake = resolve));
    const event = this.after(ms, wake);
    signal?.addEventListener('abort', wake);
    await woken;
    signal?.removeEventListener('abort', wake);
    this.world.cancel(event);
  }

  /** Returns the arrival time of a packet that is sent now. */
  arrival(direction: 'request' | 'reply'): number {
    const [{ now }, { cut, mute, slow }] = [this.world, this.until];
    const sent = Math.max(now, cut, direction === 'reply' ? mute : 0);
    const delay = (now < slow ? this.fraction() * this.fraction() * 600 : 0) + (sent > now ? this.fraction() * 200 : 0);
    return sent + this.options.latency * (0.5 + this.fraction()) + delay;
  }

  disconnect(): void {
    for (const close of [...this.connections]) close();
  }

  /** Pauses the machine, with its monotonic clock and timers. The process can detect the pause only if the wall clock keeps running. */
  suspend(ms: number, isDetectable: boolean): void {
    if (this.pausedUntil > this.world.now) return;
    this.pausedUntil = this.#stopped.until = this.world.now + ms;
    this.#stopped.monotonic += ms;
    if (!isDetectable) this.#stopped.wall += ms;
    for (const event of [...this.world.events])
      if (event.owner === this && event.hasRef !== undefined) this.world.move(event, event.time + ms);
  }
}
