import type { BeforeApplicationShutdown, OnModuleDestroy } from '@nestjs/common';
import { type CronJob, cronJobsOf, type Provider } from './registry';

/**
 * Returns lifecycle hooks for the scheduler's module. In `beforeApplicationShutdown`, `@nestjs/schedule` 12.0.4 awaits
 * the running jobs that have `waitForCompletion`. Nest may call that hook before the hook of `LockModule`.
 *
 * @param startTimeout - starts `shutdownTimeout`. Called only if such a job is running, because the hooks of other
 * modules would otherwise use up the timeout for no reason
 */
export function schedulerShutdownHooks(
  registry: Provider,
  startTimeout: () => void,
): OnModuleDestroy & BeforeApplicationShutdown {
  let jobs: readonly CronJob[] = [];
  return {
    onModuleDestroy(): void {
      jobs = [...cronJobsOf(registry).values()]; // the scheduler empties the registry before it waits
    },
    beforeApplicationShutdown(): void {
      if (jobs.some((job) => job.waitForCompletion && job.isCallbackRunning)) startTimeout();
    },
  };
}
