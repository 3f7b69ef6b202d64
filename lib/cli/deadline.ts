import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { Alarm } from '../core/runtime/alarm';
import { machineNow, systemClock } from '../core/runtime/clock';
import type { LockLostError } from '../core/errors';
import type { Lock } from '../core/lock';
import { END_WITHIN, type Guard } from './guard';

/** How long before the end of the lock the command is killed, in ms, since a busy machine may be late. */
const MARGIN = 1_000;

const SILENCE = 'The store does not answer, and the lock would end before the command.';

/** The command was stopped, since its lock has ended or was about to. */
export class StoppedError extends Error {
  constructor(
    message: string,
    readonly reason: LockLostError['reason'],
  ) {
    super(message);
  }
}

/**
 * Has the command ended by the time that its lock ends. If the lock is not renewed, it is told so while a third of the time is left, and
 * killed at the end. If the lock is taken away, it is told at once, and killed after {@link END_WITHIN}.
 */
export class Deadline {
  stopped: StoppedError | undefined;
  /** Whether there is nothing left to stop. */
  isOver = false;
  readonly #alarm = new Alarm(systemClock);

  constructor(
    private readonly lock: Lock,
    private readonly guard: Guard,
    private readonly ttl: number,
  ) {
    subscribe('nestlock:renew', this.#onRenewal);
    // If the command has ended meanwhile, Node says so first.
    lock.signal.addEventListener('abort', () => setImmediate(this.#onLoss), { once: true });
    this.#onRenewal();
  }

  readonly #onRenewal = (): void => {
    if (this.stopped) return;
    const left = this.lock.remainingTime();
    this.guard.send({ until: machineNow() + left - Math.min(MARGIN, left / 6) });
    // With a session that is shorter than the ttl, up to three quarters pass before the next renewal.
    this.#expectRenewal(left, Math.min(END_WITHIN, left / (left > 0.9 * this.ttl ? 3 : 8)));
  };

  /** Stops the command in time for it to have `notice` ms. */
  #expectRenewal(left: number, notice: number): void {
    this.#alarm.set(left - notice, () => setImmediate(this.#onSilence, notice));
  }

  readonly #onSilence = (notice: number): void => {
    const left = this.lock.remainingTime();
    if (this.isOver || left === 0) return;
    // If this process was stopped, it can renew the lock only now.
    if (left < notice / 2) this.#expectRenewal(left, left / 2);
    else this.#stop(new StoppedError(SILENCE, 'expired'));
  };

  readonly #onLoss = (): void => {
    // By the end of its time, the guard has killed the command, unless that had ended before. Its exit says which, maybe a little later.
    if (!this.isOver && this.#loss.reason !== 'expired') this.#lose();
  };

  get #loss(): LockLostError {
    return this.lock.signal.reason as LockLostError;
  }

  #lose(): void {
    const { message, reason } = this.#loss;
    if (reason !== 'expired') this.guard.send({ until: machineNow() + END_WITHIN });
    this.#stop(new StoppedError(message, reason));
  }

  #stop(error: StoppedError): void {
    if (!this.stopped) this.guard.send({ tell: 'SIGTERM' });
    this.stopped ??= error;
  }

  /** Called when the command was killed: only the guard does that, unless somebody else did. */
  onKill(): void {
    if (!this.lock.held) this.#lose();
  }

  close(): void {
    this.isOver = true;
    unsubscribe('nestlock:renew', this.#onRenewal);
    this.#alarm.stop();
  }
}
