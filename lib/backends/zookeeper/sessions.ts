import type { Clock } from '../../core/runtime/clock';
import type { Driver } from './driver';
import type { ZooKeeperSettings } from './options';
import { Session } from './session';

/** The delay before the next session if the server refused the last one, in ms. */
const RETRY_DELAY = 1_000;

/** Keeps a session open: starts a new one when the current one has ended. */
export class Sessions {
  /** May have ended, until the next one is started. Only changed here, as is `isClosed`. */
  current: Session;
  isClosed = false;
  readonly #listeners = new Set<() => void>();

  constructor(
    private readonly Driver: Driver,
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
  ) {
    this.current = this.#start();
  }

  /** The listener is called when the state of the current session changes, and when a new one starts. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  offChange(listener: () => void): void {
    this.#listeners.delete(listener);
  }

  /** Closing a session releases its locks. If some are held, it stays open until their holders know that they are lost. */
  close(): void {
    this.isClosed = true;
    const session = this.current;
    if (session.grants.size === 0) return session.end();
    session.stopRenewing();
    this.clock.setTimeout(() => session.end(), Math.max(0, session.validUntil - this.clock.now()) + 1);
  }

  #start(): Session {
    const session: Session = new Session(this.Driver, this.settings, this.clock, () => this.#changed(session));
    return session;
  }

  #changed(session: Session): void {
    if (session !== this.current) return;
    if (session.isOver && !this.isClosed) {
      this.clock.setTimeout(() => this.#replace(), session.problem ? RETRY_DELAY : 0).unref?.();
    }
    this.#notify();
  }

  #replace(): void {
    if (this.isClosed) return;
    this.current = this.#start();
    this.#notify();
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}
