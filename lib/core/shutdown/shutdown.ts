import { Alarm } from '../runtime/alarm';
import type { Clock } from '../runtime/clock';
import type { Hold } from '../holding/hold';
import type { IndexedSet } from '../runtime/indexed-set';

/** How long after `shutdownTimeout` the locks of sections that end late are still released, in ms. */
const GRACE_MS = 1_000;

/** A call that wants a lock. */
interface Call {
  /** Whether it is made in a running section, which a shutdown waits for. */
  readonly isInside: boolean;
}

interface ShutdownContext {
  readonly clock: Clock;
  /** All holds that are not released yet. */
  readonly holds: IndexedSet<Hold>;
  /** `shutdownTimeout`, in ms. */
  readonly timeout: number;
  readonly warn: (message: string) => void;
  /** Refuses the callers that wait in queues, as far as `isRefused` says. */
  readonly refuseCallers: () => void;
}

/**
 * The end of a service:
 *
 * 1. `begin` starts `shutdownTimeout`. Locks work as before, since open requests still need them.
 * 2. `end` refuses all callers except those inside a running section, and waits for the sections.
 * 3. When `shutdownTimeout` has passed, in either step, all callers are refused, and the signals of sections abort.
 * 4. Finally, all locks are released except those of sections that still run. These expire after their ttl.
 */
export class Shutdown {
  /** Whether `end` was called. Only changed here. */
  hasEnded = false;
  /** The callers that wait outside the queues. */
  readonly calls = new Set<Call & { refuse(): void }>();
  /** The number of calls, claims and releases of unused grants that wait for an answer of the store. */
  #unanswered = 0;
  /** Rings after `shutdownTimeout`. */
  readonly #alarm: Alarm;
  #isTimeOver = false;
  #check: (() => void) | undefined;

  constructor(private readonly context: ShutdownContext) {
    this.#alarm = new Alarm(context.clock).unref();
  }

  get isIdle(): boolean {
    return this.#unanswered === 0 && this.context.holds.size === 0;
  }

  isRefused({ isInside }: Call): boolean {
    return this.#isTimeOver || (this.hasEnded && !isInside);
  }

  readonly onSent = (): void => void this.#unanswered++;

  readonly onAnswered = (): void => {
    this.#unanswered--;
    this.#check?.();
  };

  /** To be called whenever a hold has settled. */
  onSettled(): void {
    this.#check?.();
  }

  begin(): void {
    if (this.#alarm.isSet || this.#isTimeOver) return;
    // Starts here, not in end(): between the two, Nest waits for open requests without a limit.
    this.#alarm.set(this.context.timeout, this.#endSections);
  }

  /** To be called once, after `begin`. */
  async end(): Promise<void> {
    const { holds, timeout } = this.context;
    this.#alarm.ref();
    this.hasEnded = true;
    this.#refuse();
    const isSettled = (): boolean => this.#unanswered === 0 && [...holds].every((hold) => hold.isSettled);
    await this.#until(() => this.#isTimeOver || isSettled(), timeout);
    this.#endSections();
    for (const hold of holds) hold.finish();
    await this.#until(() => holds.size === 0 && this.calls.size === 0, Math.min(GRACE_MS, timeout));
    for (const hold of holds) hold.abandon();
  }

  /** Resolves when the condition is true, or after `ms`. */
  async #until(condition: () => boolean, ms: number): Promise<void> {
    const { clock } = this.context;
    if (condition() || ms === 0) return;
    await new Promise<void>((resolve) => {
      const timer = clock.setTimeout(resolve, Math.ceil(ms));
      this.#check = () => {
        if (!condition()) return;
        clock.clearTimeout(timer);
        resolve();
      };
    });
  }

  #refuse(): void {
    this.context.refuseCallers();
    for (const call of this.calls) if (this.isRefused(call)) call.refuse();
  }

  readonly #endSections = (): void => {
    const { holds, timeout, warn } = this.context;
    this.#alarm.stop();
    this.#isTimeOver = true;
    this.#refuse();
    const late = [...holds].filter((hold) => hold.endSection());
    if (late.length > 0) warn(outlived(late, timeout));
    this.#check?.();
  };
}

function outlived(holds: readonly Hold[], shutdownTimeout: number): string {
  const key = holds[0]!.key;
  const locks = holds.length === 1 ? `lock "${key}"` : `${holds.length} locks (such as "${key}")`;
  const handle = holds.find(({ isEntered }) => !isEntered);
  return (
    `The application is shutting down, and work under ${locks} still runs after ${shutdownTimeout} ms. ` +
    `Other callers may have to wait until its ttl passes. Raise "shutdownTimeout", or end the work when lock.signal aborts.` +
    (handle
      ? ` Lock "${handle.key}" counts until its release(): if the process holds it for life, acquire it with { onShutdown: 'release' }.`
      : '')
  );
}
