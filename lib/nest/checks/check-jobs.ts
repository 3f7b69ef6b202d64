import type { LockBackend } from '../../core/backend';
import { checkCapability } from '../../core/capabilities';
import { LockConfigError } from '../../core/errors';
import { defaultsOf } from '../../core/input/checks';
import { resolveCall, SERVICE_OPTIONS } from '../../core/input/options';
import { isRepeated } from '../methods/called-by-nest';
import type { LockedMethod } from '../methods/locked-method';
import type { MethodLocks } from '../methods/method-locks';
import { cronOptionsOf, scheduleOf } from '../jobs/schedule';

/** Checks at boot that a method with `@OncePerTick` can run. @throws LockConfigError */
export function checkJob(method: object, { job, template }: LockedMethod, where: string, backend?: LockBackend): void {
  if (!job) return;

  const followsCron = job.period === undefined && typeof cronOptionsOf(method)?.cronTime === 'string';
  if (job.catchUp && !followsCron) {
    throw new LockConfigError(
      `The option "catchUp" of ${where} needs @Cron with an expression, and no "period". ` +
        'Use such a schedule, or remove "catchUp".',
    );
  }

  scheduleOf(method, where, job.period);
  if (isRepeated(method) && template.includes('{')) {
    throw new LockConfigError(
      `The key of ${where} has a placeholder, but a scheduled call has no arguments. Use a fixed key.`,
    );
  }

  if (!backend) return;
  checkCapability(backend, 'jobs', `@OncePerTick on ${where}`);
  if (job.takeover) checkCapability(backend, 'once', `The option "takeover" of ${where}`);
  if (job.catchUp) checkCapability(backend, 'once', `The option "catchUp" of ${where}`);
}

/** Returns a warning if a scheduled method with `@DistributedLock` would not run once per tick. */
export function adviceForJob({ method, locks }: MethodLocks): string | undefined {
  if (!isRepeated(method) || locks.some(({ job }) => job)) return undefined;

  const locked = locks.find(({ hasBusyPolicy }) => hasBusyPolicy) ?? locks[0]!;
  const found = problemOf(locked, method);
  if (!found) return undefined;

  const [problem, otherwise = ''] = found;
  return `is scheduled, and ${problem}. ${useOncePerTick(locked)}${otherwise}`;
}

/** Returns the advice to replace the lock with `@OncePerTick`, with the line to write. */
export function useOncePerTick({ template, hasFilledKeys, instance, once, options }: LockedMethod): string {
  const key = hasFilledKeys && !template.includes(',') ? `'${template}'` : 'key';

  const settings: string[] = [];
  if (once !== undefined && options.waitTimeout) settings.push('takeover: true');
  if (instance) settings.push(`instance: '${instance}'`);

  const args = settings.length > 0 ? `${key}, { ${settings.join(', ')} }` : key;
  return `To run it once per tick, replace @DistributedLock with @OncePerTick(${args}).`;
}

/** Returns what goes wrong, and how to keep that behaviour without a warning. */
function problemOf(locked: LockedMethod, method: object): readonly [string, string?] | undefined {
  const { once, options, hasBusyPolicy, hasFilledKeys, isQuiet, where } = locked;
  if (!hasBusyPolicy) {
    return ['every instance waits for its lock and then runs it', ' If that is intended, set "waitTimeout".'];
  }

  const defaults = { ...defaultsOf(SERVICE_OPTIONS), waitTimeout: 0 }; // only an explicit "waitTimeout" counts
  const { minHold, waitTimeout, mode } = resolveCall('run', options, defaults);
  const endsWithRun = once === undefined && options.minHold === undefined;
  const skipsIfBusy = isQuiet && waitTimeout === 0 && mode === 'exclusive';
  if (endsWithRun && skipsIfBusy) {
    return ['a short run is repeated by each instance that fires later', ' To prevent only overlaps, set minHold: 0.'];
  }

  const onceMs = Number(once); // NaN without `once`, so that `minHold` applies
  const isOnceLonger = onceMs > minHold;
  const name = isOnceLonger ? '"once"' : '"minHold"';
  const ms = isOnceLonger ? onceMs : minHold;
  if (ms === 0 || !hasFilledKeys) return undefined; // a key function may return another key for each tick

  try {
    const schedule = scheduleOf(method, where);
    const gap = schedule.gap();
    if (ms >= gap) {
      return [`ticks are dropped, because ${name} (${ms} ms) is not shorter than the ${gap} ms between them`];
    }
    if (!schedule.isAligned && ms < 0.9 * gap) {
      return [`runs more than once per interval, because each instance has its own timer, and ${name} is too short`];
    }
    if (waitTimeout > gap) return ['the ticks that fall during a slow run queue up, because of "waitTimeout"'];
    return undefined;
  } catch {
    return undefined; // the schedule cannot be read, as in a bundle
  }
}
