import { MAX_TIMER_MS, scheduleNow } from '../../core/runtime/clock';
import { MAX_SKEW } from '../../core/ticks';
import type { Locks } from '../container/lock-service-ref';
import type { Job, MethodCall } from '../methods/locked-method';
import { logSkipped } from '../methods/log-skipped';
import { loggerOf } from '../container/nest-copies';
import { scheduleOf } from './schedule';

/** Runs one call of a method with `@OncePerTick`, unless its tick is done. @throws the errors of `LockService.once` */
export async function runJob(call: MethodCall): Promise<unknown> {
  const { self, locks, body, options } = call;
  const { where, property, job } = call.method;
  const key = call.key as string;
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
