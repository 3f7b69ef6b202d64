// Helpers for the tests of `@OncePerTick`. Fake timers set the time of the schedule. The store and the tests' own waits use real time.
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { CurrentTick, Lock, LockBackend, OncePerTickOptions } from 'nestlock';
import { LockModule, LockService, LockUnavailableError, memoryBackend, OncePerTick } from 'nestlock';
import { type BackendFaults, faultyBackend } from 'nestlock/testing';
import { boot, gate, recordJobEvents, settle } from './support';

export const [SECOND, MINUTE, HOUR, DAY] = [1_000, 60_000, 3_600_000, 86_400_000];
export const TICK = Date.parse('2027-03-01T03:00:00Z');
/** How long a catch-up waits after the boot. */
export const BOOT_DELAY = 14 * SECOND;
export const DAILY = Cron('0 3 * * *', { timeZone: 'UTC' });

export const events = recordJobEvents();

beforeEach(() => jest.useFakeTimers({ now: TICK, doNotFake: ['nextTick', 'setImmediate', 'performance', 'hrtime'] }));
afterEach(() => jest.useRealTimers());

export const outcomes = (): string[] => events.map(({ outcome }) => outcome).sort();

/** Fires the timers up to `ms` milliseconds after `TICK`, and lets the store reply. */
export async function advanceTo(ms: number): Promise<void> {
  await jest.advanceTimersByTimeAsync(TICK + ms - Date.now());
  await settle();
}

/** Defines a scheduled job. Returns functions that boot application instances on one store, and the start time and tick of each run. */
export function fleet(
  schedule: MethodDecorator,
  options: OncePerTickOptions = {},
  backend: LockBackend = memoryBackend(),
) {
  const state = {
    runs: [] as number[],
    ticks: [] as (CurrentTick | undefined)[],
    work: (_: Lock): unknown => undefined,
  };
  @Injectable()
  class Job {
    constructor(readonly locks: LockService) {}

    @schedule
    @OncePerTick('report', options)
    async send(): Promise<string | undefined> {
      state.runs.push(Date.now() - TICK);
      state.ticks.push(this.locks.currentTick());
      await state.work(this.locks.current()!);
      return 'sent';
    }

    /** Sets the fake time to `ms` milliseconds after `TICK`, and calls the job. */
    at(ms: number): Promise<string | undefined> {
      jest.setSystemTime(TICK + ms);
      return this.send();
    }
  }
  const start = (...more: object[]) =>
    boot({ imports: [LockModule.forRoot({ backend }), ...(more as never[])], providers: [Job] });
  const instances = async (): Promise<[Job, Job, Job]> => [
    (await start()).get(Job),
    (await start()).get(Job),
    (await start()).get(Job),
  ];
  /** Sets the fake time to `ms` milliseconds after `TICK`, and boots instances with a scheduler. */
  const deploy = async (ms: number, count = 1, ...more: object[]) => {
    jest.setSystemTime(TICK + ms);
    const apps = await Promise.all(Array.from({ length: count }, () => start(ScheduleModule.forRoot(), ...more)));
    await settle();
    return { apps, stop: () => Promise.all(apps.map((app) => app.close())) };
  };
  return Object.assign(state, { Job, start, instances, deploy });
}

/** Blocks the next run of the job until the test calls `finish()`. Later runs are not blocked. */
export function holdNextRun(jobs: { work: (lock: Lock) => unknown }, end = (): void => undefined) {
  const [started, finish] = [gate(), gate()];
  jobs.work = () => {
    jobs.work = () => undefined;
    started.open();
    return finish.passed.then(end);
  };
  return { started: started.passed, finish: finish.open };
}

export const fail = (): never => {
  throw new Error('failed');
};

/** Returns a memory backend whose store can go down. */
export function unreliable(inner = memoryBackend()) {
  const faults: BackendFaults = {};
  const set = (fault: object): void => void Object.assign(faults, { acquire: fault, remember: fault, inspect: fault });
  return {
    faults,
    backend: faultyBackend(inner, faults),
    goDown: () => set({ reject: new LockUnavailableError('The store is down.') }),
    comeUp: () => set({}),
  };
}
