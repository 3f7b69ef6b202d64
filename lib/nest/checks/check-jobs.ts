import type { LockBackend } from '../../core/backend';
import { checkCapability } from '../../core/capabilities';
import { LockConfigError } from '../../core/errors';
import { isRepeated } from '../methods/triggers';
import type { LockedMethod } from '../methods/locked-method';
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
