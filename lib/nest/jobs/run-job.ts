import { LockTimeoutError } from '../../core/errors';
import { jobsOf, testBackends } from '../../core/jobs/jobs';
import { isoTime, type JobBody, MAX_SKEW } from '../../core/jobs/tick';
import { MAX_TIMER_MS, scheduleNow } from '../../core/runtime/clock';
import type { Locks } from '../container/lock-service-ref';
import type { Job, MethodCall } from '../methods/locked-method';
import { logSkipped } from '../methods/log-skipped';
import { loggerOf } from '../container/nest-copies';
import { scheduleOf } from './schedule';

/** For each object with jobs, the last tick that each job was called for. */
const lastTicks = new WeakMap<object, Map<Job, { readonly key: string; readonly time: number }>>();

/** Runs one call of a method with `@OncePerTick`, unless its tick is done. @throws the errors of `LockService.once` */
export async function runJob(call: MethodCall): Promise<unknown> {
  const { self, locks, body, options } = call;
  const { where, property } = call.method;
  const [key, job, jobs, now] = [call.key as string, call.method.job!, jobsOf.get(locks), scheduleNow()];
  const { takeover, period, catchUp } = job;
  const method = Reflect.get(Object.getPrototypeOf(self) as object, property) as object; // with all decorators applied
  const schedule = scheduleOf(method, where, period);
  const [current, due] = [schedule.tickAt(now), jobs?.due.get(key)];
  jobs?.due.delete(key);
  const tick = due && now < due.next && current?.time !== due.next ? due : current;
  const isCatchUp = tick === due;
  const isTest = jobs !== undefined && testBackends.has(jobs.backend);
  const isInterval = !schedule.isAligned && period === undefined;
  const firedAt = job.firedAt.get(locks) ?? -Infinity;
  if (!tick || (isInterval && isBetweenTicks(job, locks, now, tick.period))) return runManually(call, isTest);

  const last = lastTicks.get(self)?.get(job);
  const isRepeat = last?.key === key && last.time > tick.time - tick.tolerance;
  if (!isRepeat) lastTicks.set(self, (lastTicks.get(self) ?? new Map()).set(job, { key, time: tick.time }));
  // The scheduler fires each tick once, and none before the boot. With `period`, the application may have its own scheduler.
  const isEarly = tick.time < firedAt + (isInterval ? tick.tolerance : 0);
  const isUnscheduled = jobs?.isScheduled(method) === false && (isTest || period === undefined);
  const isDirect = !isCatchUp && (isRepeat || isEarly || isUnscheduled);
  if (isDirect && isTest && !(period && call.request)) return runManually(call, isTest); // such a route is the scheduler

  const isManual = !isCatchUp && (isRepeat || call.request !== undefined);
  const onLateStart = (): void =>
    loggerOf('DistributedLock').log(`${where} catches up its tick of ${isoTime(tick.time)}.`);
  (body as JobBody).tick = {
    ...tick,
    takeover,
    catchUp,
    schedule: schedule.isAligned ? schedule : undefined,
    isCatchUp,
    isRepeat,
    isManual,
    onLateStart,
  };
  const waitTimeout = takeover ? Math.min(Math.max(0, tick.next - now), MAX_TIMER_MS) : 0;
  const { ran, result } = await locks.once!(key, body, { ...options, waitTimeout, remember: tick.tolerance + 1 });
  if (!ran && isDirect) warnOfSkip(call, 'it counts as a tick, and another run has started');
  if (!ran) void logSkipped(where, key, locks, `another call has run this tick of "${key}"`);
  return result;
}

/** Runs a call that belongs to no tick, unless the job's lock is held. */
async function runManually(call: MethodCall, isTest: boolean): Promise<unknown> {
  if (!isTest)
    loggerOf('DistributedLock').log(
      `${call.method.where} was called outside its schedule, so other instances may run it too. If you reschedule it at run time, set "period".`,
    );
  return call.locks.run(call.key, call.body, call.options).catch((error: unknown) => {
    if (error instanceof LockTimeoutError && !call.hasStarted) warnOfSkip(call, 'its lock is held');
    throw error;
  });
}

function warnOfSkip({ method, key }: MethodCall, reason: string): void {
  loggerOf('DistributedLock').warn(
    `A direct call of ${method.where} was skipped, because ${reason}. To run the job manually, move its work to another ` +
      `method, and call that method with locks.run(${JSON.stringify(key)}, …).`,
  );
}

/** Checks whether a call of an `@Interval` job is manual. A timer never fires early, so a call long before its next firing cannot be a tick. */
function isBetweenTicks({ firedAt }: Job, locks: Locks, now: number, interval: number): boolean {
  const elapsed = now - (firedAt.get(locks) ?? -Infinity);
  if (elapsed < interval - MAX_SKEW) return elapsed > MAX_SKEW;
  firedAt.set(locks, now);
  return false;
}
