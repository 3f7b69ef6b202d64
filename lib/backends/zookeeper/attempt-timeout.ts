import type { Clock } from '../../core/runtime/clock';
import type { Timeouts } from '../kit/timeouts';
import type { OverdueClaim } from './backlog';
import { notConnected, unavailable } from './failures';
import type { ZooKeeperSettings } from './options';
import type { Sessions } from './sessions';

/** The parts of `ZooKeeperStore` that an attempt's timeout uses. */
export interface TimeoutContext {
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  readonly sessions: Sessions;
  readonly settings: ZooKeeperSettings;
}

/** Limits how long an attempt waits for ZooKeeper. It is stopped while the attempt waits for another holder. */
export class AttemptTimeout implements OverdueClaim {
  since = -Infinity;
  admittedAt = -Infinity;
  #ms = 0;
  #cancel: (() => void) | undefined;

  constructor(
    private readonly store: TimeoutContext,
    readonly waitTimeout: number,
    private readonly onTimeout: (error: Error) => void,
  ) {}

  /** Starts the timeout. After `ms`, the session's backlog decides when it expires. */
  start(ms = this.store.settings.commandTimeout): void {
    const { clock, sessions, timeouts } = this.store;
    this.since = clock.now();
    this.#ms = ms;
    this.#cancel = timeouts.after(ms, () => {
      this.#cancel = sessions.current.backlog.extend(this);
    });
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  expire(overload?: Error): void {
    this.onTimeout(overload ?? this.#outage());
  }

  /** Creates the error for an attempt that has made no progress. */
  #outage(): Error {
    const { clock, sessions, settings } = this.store;
    const { isUsable, problem, validUntil } = sessions.current;
    const isAlive = validUntil > clock.now();
    if (!isUsable) return notConnected(settings.connect, this.#ms, problem);

    const what = isAlive ? 'ZooKeeper did not answer' : 'The session with ZooKeeper could not be renewed';
    return unavailable(`${what} within ${this.#ms} ms`, problem);
  }
}
