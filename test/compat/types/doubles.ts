// Test doubles of `LockService`, typed with the public classes.
import { LockService, type AcquireOptions, type Lock, type LockKey, type RunOptions } from 'nestlock';
import { attachLocks } from 'nestlock/testing';

export const double: Pick<LockService, 'run' | 'acquire' | 'tryAcquire' | 'current'> = {
  run: async <T>(_key: LockKey, fn: (lock: Lock) => T | PromiseLike<T>, _options?: RunOptions) => fn({} as Lock),
  acquire: async (_key: LockKey, _options?: AcquireOptions) => ({}) as Lock,
  tryAcquire: async () => null,
  current: () => undefined,
};

class Orders {
  count = 1;
}
export const attached: Orders = attachLocks(new Orders(), double);

export class CountingService extends LockService {
  runs = 0;

  override run<T>(key: LockKey, fn: (lock: Lock) => T | PromiseLike<T>, options: RunOptions = {}): Promise<T> {
    this.runs++;
    return super.run(key, fn, options);
  }
}

export const mapped: { [Name in keyof Pick<LockService, 'run' | 'close'>]: LockService[Name] } = {
  run: async (_key, fn) => fn({} as Lock),
  close: async () => {},
};

/** Uses `LockService.clock`, which must keep compiling because the first release declared it. */
export const clockOf = (locks: LockService): number => locks.clock.now();
