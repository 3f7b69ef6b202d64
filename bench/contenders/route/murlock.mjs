import { MurLock, MurLockModule } from 'murlock';

/** Sets the options that murlock requires. The log level keeps it from logging every lock. */
export const create = (url) => ({
  imports: [MurLockModule.forRoot({ redisOptions: { url }, wait: 1_000, maxAttempts: 3, logLevel: 'warn' })],
  decorators: [MurLock(30_000, 'id')],
});
