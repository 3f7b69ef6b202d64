// User code that forwards, extends and reads options.
import {
  LockModule,
  memoryBackend,
  type AcquireOptions,
  type DistributedLockOptions,
  type LockModuleOptions,
  type LockService,
  type RunOptions,
  type TryAcquireOptions,
} from 'nestlock';

interface JobOptions extends RunOptions {
  name: string;
  ttl: number;
}
export const job: JobOptions = { name: 'nightly', ttl: 1_000 };

export async function expectHandover(
  locks: LockService,
  forRun: RunOptions,
  forAcquire: AcquireOptions,
  forTry: TryAcquireOptions,
): Promise<AcquireOptions> {
  await locks.run('job', () => 1, forAcquire);
  await locks.run('job', () => 1, { ...forAcquire, ...forRun });
  await locks.tryAcquire('job', forTry);
  return forRun;
}

export const decorator: DistributedLockOptions = { onBusy: 'skip', minHold: '1m' };
export const settings: LockModuleOptions = {
  backend: memoryBackend(),
  ttl: '20s',
  exceptionFilter: { busyStatus: 409 },
};
export const module = LockModule.forRoot({ ...settings, instance: 'ledger', isGlobal: false });

/** An application's own options type. With `exactOptionalPropertyTypes`, its properties do not accept `undefined`. */
interface OwnOptions {
  ttl?: number | string;
  waitTimeout?: number | string;
}
export const toOwn = (options: AcquireOptions): OwnOptions => options;
