import type { Clock } from '../../core/runtime/clock';
import type { Driver } from './driver';
import type { ZooKeeperSettings } from './options';
import { Session } from './session';

/** The delay before the next session if the server refused the last one, in ms. */
const RETRY_DELAY = 1_000;

/** Keeps a session open, by starting a new session whenever the current one ends. */
export class Sessions {
  /** The latest session, which may have ended. Like `isClosed`, it is read-only outside this class. */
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

  /** Adds a listener that is called when the current session changes state, and when a new session starts. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  offChange(listener: () => void): void {
    this.#listeners.delete(listener);
  }

  /**
   * Closes the session, which releases its locks.
   * If locks are still held, first waits until their holders consider them expired.
   */
  close(): void {
    this.isClosed = true;
    const session = this.current;
    if (session.grants.size === 0) {
      session.end();
      return;
    }

    session.stopRenewing();
    const remaining = Math.max(0, session.validUntil - this.clock.now());
    this.clock.setTimeout(() => session.end(), remaining + 1);
  }

  #start(): Session {
    const session: Session = new Session(this.Driver, this.settings, this.clock, () => this.#changed(session));
    return session;
  }

  #changed(session: Session): void {
    if (session !== this.current) return;
    if (session.isOver && !this.isClosed) {
      const delay = session.problem ? RETRY_DELAY : 0;
      this.clock.setTimeout(() => this.#replace(), delay).unref?.();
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
