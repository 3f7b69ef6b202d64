// A plain lock prevents overlapping runs, but each instance still runs each tick. For a `@Cron` job, that is a mistake
// unless the lock's options ask for it. An `@Interval` method is usually a poller, and a shared lock asks for several
// runs, so these only cause a warning.
import { LockConfigError } from '../../core/errors';
import { defaultsOf } from '../../core/input/checks';
import { resolveCall, type ResolvedOptions, SERVICE_OPTIONS } from '../../core/input/options';
import type { LockServiceRef } from '../container/lock-service-ref';
import { loggerOf } from '../container/logger';
import { cronOptionsOf, type Schedule, scheduleOf } from '../jobs/schedule';
import { isRepeated } from '../methods/triggers';
import type { LockedMethod } from '../methods/locked-method';
import type { MethodLocks } from '../methods/method-locks';
import { adviceForJob } from './job-advice';

interface Problem {
  /** What goes wrong. */
  readonly text: string;
  /** How to keep the lock, for an application that does not want `@OncePerTick`. */
  readonly otherwise?: string;
  /** Whether a `@Cron` job with an exclusive lock is refused. */
  readonly isMistake?: boolean;
}

/**
 * Checks a scheduled method that has `@DistributedLock`, but no `@OncePerTick`.
 *
 * @throws LockConfigError if a `@Cron` job would repeat or drop ticks, and no option says that it should
 */
export function checkScheduledLock({ method, locks }: MethodLocks, where: string, ref: LockServiceRef): void {
  if (!isRepeated(method) || locks.some(({ job }) => job)) return;

  const locked = locks.find(decidesRuns) ?? locks.find(isExclusive) ?? locks[0]!;
  const problem = decidesRuns(locked) ? findMisfit(locked, method) : findRepetition(locked);
  if (!problem) return;

  const message = `${where} is scheduled, and ${problem.text}. ${adviceForJob(locked, ref, problem.otherwise)}`;
  const isCron = cronOptionsOf(method) !== undefined;
  if (problem.isMistake && isCron && isExclusive(locked)) throw new LockConfigError(message);
  loggerOf('LockModule').warn(message);
}

/** Resolves the lock's options. Only an explicit `waitTimeout` counts. */
function optionsOf({ options }: LockedMethod): ResolvedOptions {
  return resolveCall('run', options, { ...defaultsOf(SERVICE_OPTIONS), waitTimeout: 0 });
}

function isExclusive(locked: LockedMethod): boolean {
  return optionsOf(locked).mode === 'exclusive';
}

/** Checks whether the lock's options say if the other instances run a tick too. */
function decidesRuns(locked: LockedMethod): boolean {
  const limitsRuns = locked.once !== undefined || locked.options.minHold !== undefined;
  return limitsRuns || optionsOf(locked).waitTimeout > 0;
}

/** Describes how a lock without such options repeats a tick. */
function findRepetition(locked: LockedMethod): Problem | undefined {
  const { onBusy, options } = locked;
  const waits = onBusy === 'throw' && options.waitTimeout === undefined;
  if (waits) {
    return {
      text: 'every instance waits for its lock and then runs it',
      otherwise: 'Alternatively, if every instance should run it, set a "waitTimeout" above 0.',
      isMistake: true,
    };
  }

  if (!isExclusive(locked)) return undefined;
  return {
    text: 'a short run is repeated by each instance that fires later',
    otherwise: 'Alternatively, to prevent only overlaps, set minHold: 0.',
    isMistake: true,
  };
}

/** Describes how `once`, `minHold` or `waitTimeout` conflicts with the schedule. */
function findMisfit(locked: LockedMethod, method: object): Problem | undefined {
  const { minHold, waitTimeout } = optionsOf(locked);
  const onceMs = Number(locked.once); // NaN without `once`, so that `minHold` applies
  const isOnceLonger = onceMs > minHold;
  const name = isOnceLonger ? '"once"' : '"minHold"';
  const ms = isOnceLonger ? onceMs : minHold;
  if (ms === 0 || !locked.hasFilledKeys) return undefined; // a key function may return another key for each tick

  const schedule = readSchedule(method, locked.where);
  if (!schedule) return undefined;

  // A longer period throttles a frequent schedule on purpose. An equal period drops ticks at random.
  const gap = schedule.gap();
  if (ms >= gap) {
    const text = `ticks are dropped, because ${name} (${ms} ms) is not shorter than the ${gap} ms between them`;
    if (ms > gap || !schedule.isAligned) return { text };
    return { text, otherwise: `Alternatively, halve ${name}.`, isMistake: true };
  }
  if (!schedule.isAligned && ms < 0.9 * gap) {
    return {
      text: `runs more than once per interval, because each instance has its own timer, and ${name} is too short`,
    };
  }
  if (waitTimeout > gap) return { text: 'the ticks that fall during a slow run queue up, because of "waitTimeout"' };
  return undefined;
}

/** Returns `undefined` if the schedule cannot be read, as in a bundle. */
function readSchedule(method: object, where: string): Schedule | undefined {
  try {
    return scheduleOf(method, where);
  } catch {
    return undefined;
  }
}
