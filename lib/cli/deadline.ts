import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { Alarm } from '../core/runtime/alarm';
import { machineNow, systemClock } from '../core/runtime/clock';
import type { LockLostError } from '../core/errors';
import type { Lock } from '../core/lock';
import { GRACE_PERIOD, type Guard } from './guard';

/**
 * How long before the lock expires the command is killed, in ms. The margin allows for late timers on a busy machine.
 */
const MARGIN = 1_000;

const RENEWAL_OVERDUE = 'The store does not answer, and the lock would end before the command.';

/** The CLI terminated the command, because its lock was lost or about to expire. */
export class StoppedError extends Error {
  constructor(
    message: string,
    readonly reason: LockLostError['reason'],
  ) {
    super(message);
  }
}

/**
 * Ensures that the command has exited by the time its lock expires. If renewals fail, the command gets SIGTERM when
 * at most a third of the TTL remains, and SIGKILL just before expiry. If the lock is taken away, the command gets
 * SIGTERM immediately, and SIGKILL after {@link GRACE_PERIOD}.
 */
export class Deadline {
  stopped: StoppedError | undefined;
  /** Whether the run has finished, so that no process remains to be terminated. */
  isClosed = false;
  /** When the watchdog kills the command unless the lock is renewed, on the machine's clock. */
  #killAt = Infinity;
  /** The limit that `terminateRemaining` has set for `#killAt`. */
  #limit = Infinity;
  readonly #alarm = new Alarm(systemClock);

  constructor(
    private readonly lock: Lock,
    private readonly guard: Guard,
  ) {
    subscribe('nestlock:renew', this.#onRenewal);
    // Deferred, so that Node reports the command's exit first if the command has already exited.
    lock.signal.addEventListener('abort', () => setImmediate(this.#onLoss), { once: true });
    this.#onRenewal();
  }

  readonly #onRenewal = (): void => {
    if (this.stopped || machineNow() >= this.#killAt) return;

    const left = this.lock.remainingTime();
    this.#killAt = machineNow() + left - Math.min(MARGIN, left / 6);
    this.guard.send({ kind: 'deadline', until: Math.min(this.#killAt, this.#limit) });
    this.#expectRenewal(left, Math.min(GRACE_PERIOD, left / 3));
  };

  /** Schedules SIGTERM for `notice` ms before the lock expires. A renewal reschedules it. */
  #expectRenewal(left: number, notice: number): void {
    this.#alarm.set(left - notice, () => setImmediate(this.#onRenewalOverdue, notice));
  }

  readonly #onRenewalOverdue = (notice: number): void => {
    const left = this.lock.remainingTime();
    if (this.isClosed || left === 0) return;

    // A late timer suggests that the CLI was suspended and could not renew, so give the renewal more time.
    if (left < notice / 2) this.#expectRenewal(left, left / 2);
    else this.#stop(new StoppedError(RENEWAL_OVERDUE, 'expired'));
  };

  readonly #onLoss = (): void => {
    // `onKill()` handles an expired lock: only the command's exit event shows whether the command finished or the
    // watchdog killed it.
    if (!this.isClosed && this.#loss.reason !== 'expired') this.#lose();
  };

  get #loss(): LockLostError {
    return this.lock.signal.reason as LockLostError;
  }

  #lose(): void {
    const { message, reason } = this.#loss;
    if (reason !== 'expired') this.guard.send({ kind: 'deadline', until: machineNow() + GRACE_PERIOD });
    this.#stop(new StoppedError(message, reason));
  }

  #stop(error: StoppedError): void {
    if (!this.stopped) this.guard.send({ kind: 'signal', signal: 'SIGTERM' });
    this.stopped ??= error;
  }

  /**
   * Handles a killed command. If the watchdog's deadline has passed, assumes that the watchdog killed the command,
   * and reports why.
   */
  onKill(): void {
    if (!this.lock.held) this.#lose();
    else if (machineNow() >= this.#killAt) this.#stop(new StoppedError(RENEWAL_OVERDUE, 'expired'));
  }

  /** Terminates the processes that the command has left, which could otherwise keep the lock indefinitely. */
  terminateRemaining(onSignalled: Guard['onSignalled']): void {
    if (this.stopped || this.#limit < Infinity) return;
    this.guard.onSignalled = onSignalled;
    this.#limit = machineNow() + GRACE_PERIOD;
    const until = Math.min(this.#killAt, this.#limit);
    this.guard.send({ kind: 'deadline', until }, { kind: 'signal', signal: 'SIGTERM' });
  }

  close(): void {
    this.isClosed = true;
    unsubscribe('nestlock:renew', this.#onRenewal);
    this.#alarm.stop();
  }
}
