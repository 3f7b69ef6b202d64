// Never run: types.test.ts type-checks this file with `exactOptionalPropertyTypes`, which the repository does not use.
import type {
  AcquireOptions,
  DistributedLockOptions,
  LockModuleOptions,
  LockOptionsFactory,
  LockServiceInit,
  RunOptions,
} from 'nestlock';
import { DistributedLock, Leader, LockModule, LockService, memoryBackend } from 'nestlock';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';

/** An application's own options type, whose properties do not accept `undefined`. */
interface Times {
  ttl?: number | string;
  waitTimeout?: number | string;
}

export const times = (
  ...options: (AcquireOptions | RunOptions | DistributedLockOptions | LockModuleOptions | LockServiceInit)[]
): Times[] => options;

declare const ms: number | undefined;
declare const text: string | undefined;
declare const isWanted: boolean | undefined;
const backend = memoryBackend();

export async function calls(locks: LockService) {
  await locks.run('k', () => 1, { ttl: ms, waitTimeout: text, reentrant: isWanted, confirmRelease: isWanted });
  await locks.tryRun('k', () => 1, { ttl: ms });
  await locks.acquire('k', { ttl: ms, permits: ms, onShutdown: undefined });
  await locks.tryAcquire('k', { label: text });
  await locks.acquireWithin({}, 'k', { waitTimeout: ms });
  locks.lead('k', () => 1, { ttl: ms });
  await new TestLockBackend({ prefix: text }).holdElsewhere('k', { ttl: ms });
}

export class Decorated {
  @DistributedLock('k', { ttl: ms, instance: text, onBusy: isWanted ? 'skip' : undefined })
  async locked(): Promise<void> {}

  @Leader('k', { ttl: ms, instance: text })
  async leads() {}
}

export class Factory implements LockOptionsFactory {
  createLockOptions() {
    return { backend, ttl: ms };
  }
}

export const modules = [
  LockModule.forRoot({ backend, ttl: ms, isGlobal: isWanted }),
  LockModule.forRootAsync({ useFactory: () => ({ backend, ttl: ms }) }),
  LockModule.forRootAsync({ useClass: Factory }),
  LockTestingModule.forRoot({ ttl: ms }),
  // @ts-expect-error: `backend` is required
  LockModule.forRoot({ backend: undefined }),
];

export const services = [
  new LockService({ backend, ttl: ms, instance: text }),
  // @ts-expect-error: `backend` is required
  new LockService({ backend: undefined }),
];
