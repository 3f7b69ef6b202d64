import type { Lock } from '../../core/lock';
import type { LockedBody } from '../../core/locked-body';
import type { RunOptions } from '../../core/options';
import { MAX_TIMER_MS, scheduleNow } from '../../core/runtime/clock';
import { MAX_SKEW } from '../../core/ticks';
import type { Locks } from '../container/lock-service-ref';
import { logSkipped } from './log-skipped';
import { loggerOf } from '../container/nest-copies';
import { scheduleOf } from './schedule';

/** The options that only `@OncePerTick` has. `period` is in ms. */
export interface Job {
  readonly takeover: boolean;
  readonly period: number | undefined;
  /** For `@Interval`: the Unix timestamp at which each application's timer last fired, or else at which the application started. */
  readonly firedAt: WeakMap<Locks, number>;
}

/** Runs one call of a method with `@OncePerTick`, unless its tick is done. @throws the errors of `LockService.once` */
export async function runJob(
  { where, property, job }: { where: string; property: PropertyKey; job: Job | undefined },
  self: object,
  locks: Locks,
  { key, body, options }: { key: string; body: LockedBody & ((lock: Lock) => unknown); options: RunOptions },
): Promise<unknown> {
  const { takeover, period } = job!;
  const now = scheduleNow();
  const method = Reflect.get(Object.getPrototypeOf(self) as object, property) as object; // with all decorators applied
  const tick = scheduleOf(method, where, period).tickAt(now);
  if (!tick || (tick.period > 0 && period === undefined && isBetweenTicks(job!, locks, now, tick.period))) {
    loggerOf('DistributedLock').log(
      `${where} was called outside its schedule, so other instances may run it too. If you reschedule it at run time, set "period".`,
    );
    return locks.run(key, body, options);
  }
  body.tick = { ...tick, takeover };
  const waitTimeout = takeover ? Math.min(Math.max(0, tick.next - now), MAX_TIMER_MS) : 0;
  const { ran, result } = await locks.once!(key, body, { ...options, waitTimeout, remember: tick.tolerance + 1 });
  if (!ran) void logSkipped(where, key, locks, `another call has run this tick of "${key}"`);
  return result;
}

/** Checks whether a call of an `@Interval` job is manual. A timer never fires early, so a call long before its next firing cannot be a tick. */
function isBetweenTicks({ firedAt }: Job, locks: Locks, now: number, interval: number): boolean {
  const elapsed = now - (firedAt.get(locks) ?? -Infinity);
  if (elapsed < interval - MAX_SKEW) return elapsed > MAX_SKEW;
  firedAt.set(locks, now);
  return false;
}
