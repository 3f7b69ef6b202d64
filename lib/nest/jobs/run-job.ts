import { LockTimeoutError } from '../../core/errors';
import { jobsOf, testBackends } from '../../core/jobs/jobs';
import { isoTime, type JobBody } from '../../core/jobs/tick';
import { MAX_TIMER_MS, scheduleNow } from '../../core/runtime/clock';
import type { MethodCall } from '../methods/locked-method';
import { logSkipped } from '../methods/log-skipped';
import { loggerOf } from '../container/nest-copies';
import { findTick, type JobCall } from './find-tick';
import { scheduleOf } from './schedule';

/** Runs one call of a method with `@OncePerTick`, unless its tick is done. @throws the errors of `LockService.once` */
export async function runJob(call: MethodCall): Promise<unknown> {
  const { locks, body, options } = call;
  const { where } = call.method;
  const jobCall = jobCallOf(call);
  const { key, schedule, isTest, now } = jobCall;
  const { period, firedAt: _, ...policy } = jobCall.job;
  const found = findTick(jobCall);
  if (!found) return runManually(call, isTest);
  const { times: tick, isCatchUp, isRepeat, isDirect } = found;
  if (isDirect && isTest && !(period && call.request)) return runManually(call, isTest); // such a route is the scheduler

  (body as JobBody).tick = {
    ...tick,
    ...policy,
    schedule: schedule.isAligned ? schedule : undefined,
    isCatchUp,
    isRepeat,
    isManual: !isCatchUp && (isRepeat || call.request !== undefined),
    onLateStart: () => loggerOf('DistributedLock').log(`${where} catches up its tick of ${isoTime(tick.time)}.`),
  };
  const waitTimeout = policy.takeover ? Math.min(Math.max(0, tick.next - now), MAX_TIMER_MS) : 0;
  const { ran, result } = await locks.once!(key, body, { ...options, waitTimeout, remember: tick.tolerance + 1 });
  if (!ran && isDirect) warnOfSkip(call, 'it counts as a tick, and another run has started');
  if (!ran) void logSkipped(where, key, locks, `another call has run this tick of "${key}"`);
  return result;
}

/** Collects the inputs of `findTick`. @throws LockConfigError if the schedule cannot be read */
function jobCallOf({ self, locks, key, method: { where, property, job } }: MethodCall): JobCall {
  const [jobs, now] = [jobsOf.get(locks), scheduleNow()];
  const method = Reflect.get(Object.getPrototypeOf(self) as object, property) as object;
  const schedule = scheduleOf(method, where, job!.period);
  const isTest = jobs !== undefined && testBackends.has(jobs.backend);
  return { self, locks, key: key as string, job: job!, method, schedule, jobs, isTest, now };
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
