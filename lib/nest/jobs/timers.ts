import type { ModulesContainer } from '@nestjs/core';
import type { Timers } from '../../core/jobs/find-tick';
import type { Jobs } from '../../core/jobs/jobs';
import { scheduleNow } from '../../core/runtime/clock';
import { hasSeveralUsers } from '../../core/shutdown/backend-use';
import { wrappersOf } from '../container/provided-instances';
import {
  countIntervals,
  type CronJob,
  cronJobsOf,
  hasTimers,
  isRegistry,
  lastFiredAt,
  type Provider,
} from './registry';
import { type CronOptions, cronOptionsOf, INTERVAL_TOLERANCE, intervalOf } from './schedule';

/** In a test, a call of a job with `period` counts as a tick for this many ms after a `CronJob` has fired. */
export const TEST_TICK_WINDOW = 1_000;

/**
 * Finds the timers with which the application's schedulers call a job.
 *
 * If `SchedulerRegistry` has timers, a test's own call counts as a timer's call in these cases:
 * - `@Cron`: between the firing of the timer and the timer's own call.
 * - `@Interval`: once 90 % of the interval has passed since the boot or the last tick.
 * - `period`, beside a `CronJob`: for one second after any `CronJob` has fired, and while its callback runs.
 * - `period`, beside an interval: once 90 % of `period` has passed since the boot.
 * - `period`, beside any timer, if several applications share the backend: always.
 * - `period`, on a route handler: always.
 * - A provider with a `useExisting` alias: possibly the first direct call after a tick.
 */
export class TimerFinder {
  readonly #createdAt = scheduleNow();
  /** Built at the first call, so that later calls do not visit every provider. */
  #index: ProviderIndex | undefined;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly jobs: Jobs,
  ) {}

  /** Returns the timers that call a method of `self`. `period` is the job's option, in ms. */
  readonly timersOf = (method: object, self: object, period?: number): Timers => {
    this.#index ??= indexProviders(this.modules);
    const { registries, tokenCounts } = this.#index;
    const tokens = tokenCounts.get(self) ?? 1;

    if (period !== undefined) return this.#dynamicTimers(registries, tokens, period);
    const cron = cronOptionsOf(method);
    if (cron) return cronTimers(registries, tokens, cron);
    return this.#intervalTimers(registries, tokens, intervalOf(method));
  };

  /**
   * Returns the timers of a job with `period`. A registry does not say which method a timer calls, so any timer may.
   */
  #dynamicTimers(registries: readonly Provider[], tokens: number, period: number): Timers {
    const count = registries.length * tokens;
    if (!this.jobs.isTest) return { count, firedAt: 0 };

    // A test's direct calls must run, so a scheduler counts only if one of its timers can have fired.
    const firingJob = findFiringJob(registries);
    if (firingJob) return { count, firedAt: lastFiredAt(firingJob) };

    // A test with several instances expects one run per tick, also if a callback awaits other work before it
    // calls the job.
    if (hasSeveralUsers(this.jobs.backend) && registries.some(hasTimers)) return { count, firedAt: 0 };
    return this.#intervalTimers(registries, tokens, period);
  }

  #intervalTimers(registries: readonly Provider[], tokens: number, interval: number): Timers {
    if (!this.jobs.isTest && tokens === 1) return { count: registries.length, firedAt: 0 };

    const canHaveFired = scheduleNow() - this.#createdAt >= INTERVAL_TOLERANCE * interval;
    if (this.jobs.isTest && !canHaveFired) return { count: 0, firedAt: 0 };
    return { count: countTimers(registries.map(countIntervals), tokens), firedAt: 0 };
  }
}

/**
 * Counts a method's timers, given the number of candidates in each scheduler. A scheduler has at most one for each
 * token of the provider. `@nestjs/schedule` 12.0.4 has none for a `useExisting` alias.
 */
function countTimers(candidates: readonly number[], tokens: number): number {
  return candidates.reduce((sum, count) => sum + Math.min(count, tokens), 0);
}

interface ProviderIndex {
  readonly registries: readonly Provider[];
  /** The number of tokens under which each object is provided. */
  readonly tokenCounts: ReadonlyMap<unknown, number>;
}

function indexProviders(modules: ModulesContainer): ProviderIndex {
  const providers = [...wrappersOf(modules)];
  const tokenCounts = new Map<unknown, number>();
  for (const { instance } of providers) {
    const count = tokenCounts.get(instance) ?? 0;
    tokenCounts.set(instance, count + 1);
  }
  return { registries: providers.filter(isRegistry), tokenCounts };
}

/** Returns the timers of a method with `@Cron`. Counts only started jobs. */
function cronTimers(registries: readonly Provider[], tokens: number, cron: CronOptions): Timers {
  const jobsByScheduler = registries.map((registry) => startedJobsOf(registry, cron));
  const candidates = jobsByScheduler.map((each) => each.length);
  const jobs = jobsByScheduler.flat();
  return {
    count: countTimers(candidates, tokens),
    firedAt: jobs.reduce((latest, job) => Math.max(latest, lastFiredAt(job)), 0),
    isFiring: jobs.some((job) => job.isCallbackRunning === true),
  };
}

function startedJobsOf(registry: Provider, cron: CronOptions): CronJob[] {
  const found: CronJob[] = [];
  for (const [name, job] of cronJobsOf(registry)) {
    // The scheduler gives an unnamed job a random name, so only its expression identifies it.
    const isCandidate = cron.name ? name === cron.name : !cron.disabled;
    const isStopped = job.isActive === false;
    if (isCandidate && !isStopped && job.cronTime?.source === cron.cronTime) found.push(job);
  }
  return found;
}

/** Returns a `CronJob` that has just fired, or whose callback is running. */
function findFiringJob(registries: readonly Provider[]): CronJob | undefined {
  const since = scheduleNow() - TEST_TICK_WINDOW;
  for (const registry of registries) {
    for (const job of cronJobsOf(registry).values()) {
      const firedAt = lastFiredAt(job);
      const hasJustFired = firedAt > 0 && firedAt >= since; // fake timers may start at 0
      if (hasJustFired || job.isCallbackRunning === true) return job;
    }
  }
  return undefined;
}
