import { applyDecorators } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { type LockBackend, LockService, type LockServiceOptions } from 'nestlock';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { closeLater, log } from '../nest/support';

/** Loses an update if two calls of `increment` overlap. */
export class Counter {
  value = 0;

  async increment(): Promise<void> {
    const before = this.value;
    await sleep(30);
    this.value = before + 1;
  }
}

/** Starts a server for the tests of the current file or group. Returns a function that returns the server. */
export function useServer<T extends { stop(): Promise<void> }>(start: () => Promise<T>): () => T {
  let server: T;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server?.stop());
  return () => server;
}

/** Returns a function that returns a key prefix of the current test. */
export function usePrefix(): () => string {
  let prefix: string;
  beforeEach(() => {
    prefix = `${randomUUID()}:`;
  });
  return () => prefix;
}

/** Opens a service that logs its warnings to `log`, and is closed after the test. */
export async function open(backend: LockBackend, options: Partial<LockServiceOptions> = {}): Promise<LockService> {
  const locks = closeLater(new LockService({ backend, warn: (message) => log.warn(message), ...options }));
  await locks.open();
  return locks;
}

/** Combines decorators, which are listed from top to bottom. */
export function stacked(...decorators: unknown[]): MethodDecorator {
  return applyDecorators(...(decorators as MethodDecorator[]).reverse());
}

/** Returns a daily `@Cron` whose tick has just passed, so that a direct call takes the place of the scheduler's call. */
export function dailyFromNow(): MethodDecorator {
  const tick = new Date();
  return Cron(`${tick.getUTCSeconds()} ${tick.getUTCMinutes()} ${tick.getUTCHours()} * * *`, { timeZone: 'UTC' });
}

/** Returns the only warning since the last call. */
export function takeWarning(): string {
  const warnings = log.warnings.splice(0);
  expect(warnings).toHaveLength(1);
  return warnings[0]!;
}

/** Returns the part of a message that the pattern's first group matches. */
export function printed(message: string, pattern: RegExp): string {
  expect(message).toMatch(pattern);
  return pattern.exec(message)![1]!;
}

/** Evaluates printed code. `names` has the variables that the code uses. */
export function evaluate<T>(code: string, names: Record<string, unknown> = {}): T {
  return new Function(...Object.keys(names), `return (${code});`)(...Object.values(names)) as T;
}

/** Asserts that each service finds a key busy while the other holds it. */
export async function expectExclusion(one: LockService, other: LockService): Promise<void> {
  await one.run('seat', async () => expect(await other.tryAcquire('seat')).toBeNull());
  await other.run('seat', async () => expect(await one.tryAcquire('seat')).toBeNull());
}

/** Runs two releases side by side, and asserts that they lose no update. */
export async function expectNoLostUpdate(
  ...releases: ((work: () => Promise<void>) => Promise<unknown>)[]
): Promise<void> {
  const counter = new Counter();
  const calls = [...releases, ...releases].map((call) => call(() => counter.increment()));
  await Promise.all(calls);
  expect(counter.value).toBe(calls.length);
}

/** Resolves with whether `once` has run its work. */
export async function runsOnce(locks: LockService, key: string): Promise<boolean> {
  const { ran } = await locks.once(key, () => undefined, { remember: '1d' });
  return ran;
}
