import assert from 'node:assert/strict';
import { type Clock, systemClock } from '../../core/runtime/clock';
import type { LockBackendHarness } from '../backend-harness';

/** @internal How long a case waits for an expected event, in multiples of the TTL. */
export const MAX_WAIT = 10;

/**
 * @internal Assertions that advance time in small steps until they are met, so that the same case runs on a fake clock
 * and in real time, even on a slow machine.
 */
export class TimedExpectations {
  /** The TTL of locks that expire during the case, in ms. */
  readonly ttl: number;

  constructor(readonly harness: LockBackendHarness) {
    this.ttl = harness.ttl;
  }

  /** Prevents an unhandled rejection if the promise rejects before the case awaits it, or if the case fails first. */
  background<T>(promise: Promise<T>): Promise<T> {
    promise.catch(() => undefined);
    return promise;
  }

  /** Lets time pass until the promise settles. Resolves or rejects as the promise does. */
  async settle<T>(promise: Promise<T>, what = 'a call', maxWait = MAX_WAIT): Promise<T> {
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    promise.then(settled, settled);

    await this.until(() => isSettled, `${what} to settle`, maxWait);
    return promise;
  }

  /** Waits for all promises like `settle()`, with a longer timeout to allow for many callers. */
  async settleAll<T>(promises: readonly Promise<T>[], what: string): Promise<readonly T[]> {
    return this.settle(Promise.all(promises), what, MAX_WAIT * 20);
  }

  /** Waits for all promises and ignores their results. Used for cleanup. */
  async settleQuietly(promises: readonly Promise<unknown>[]): Promise<void> {
    await this.settle(Promise.allSettled(promises)).catch(() => undefined);
  }

  /** Expects a rejection with an error of this class, and returns the error. */
  async rejects<E extends Error>(
    promise: Promise<unknown>,
    type: abstract new (...args: never[]) => E,
    what: string,
  ): Promise<E> {
    let error: unknown;
    try {
      const value = await this.settle(promise, what);
      assert.fail(`expected ${what} to reject with ${type.name}, but it resolved with ${String(value)}`);
    } catch (caught) {
      error = caught;
    }

    if (error instanceof type) return error;
    if (error instanceof assert.AssertionError) throw error;
    throw new assert.AssertionError({ message: `expected ${what} to reject with ${type.name}, got ${String(error)}` });
  }

  /** Lets time pass until the condition is met. */
  async until(isMet: () => boolean, what: string, maxWait = MAX_WAIT): Promise<void> {
    for (let i = 0; i < 10 && !isMet(); i++) await this.pause();

    let step = this.ttl / 2_000; // start with a small step, because most stores reply immediately
    for (let waited = 0; !isMet() && waited < maxWait * this.ttl; waited += step) {
      step = Math.min(step * 2, this.ttl / 50);
      await this.harness.advance(step);
    }

    assert.ok(isMet(), `expected ${what} within ${maxWait} ttls`);
  }

  /** Lets other callbacks run, without moving the clock. */
  async pause(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Returns the time on the backend's clock, in ms. */
  now({ clock = systemClock }: { clock?: Clock | undefined }): number {
    return clock.now();
  }
}
