import { MurLock, MurLockModule } from 'murlock';

/** Configures murlock with its required options, and with a log level at which murlock does not log every lock. */
export const create = (url) => ({
  imports: [MurLockModule.forRoot({ redisOptions: { url }, wait: 1_000, maxAttempts: 3, logLevel: 'warn' })],
  decorators: [MurLock(30_000, 'id')],
});
