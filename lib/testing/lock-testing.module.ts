import { type DynamicModule, Module } from '@nestjs/common';
import { checkNames } from '../core/input/checks';
import type { Clock } from '../core/runtime/clock';
import type { OrUndefined } from '../core/options';
import { FOR_ROOT, type LockModuleExtras, type LockModuleOptions } from '../nest/lock-module.options';
import { LockModule } from '../nest/lock.module';
import { TestLockBackend } from './test-lock.backend';

/** Options for `LockTestingModule.forRoot()`: the options of `LockModule`, with `clock` instead of `backend`. */
export interface LockTestingModuleOptions extends Omit<LockModuleOptions, 'backend'>, LockModuleExtras {
  /** The clock for lock expiry and timeouts. Pass a `FakeClock` to test without sleeping. Default: the system clock. */
  readonly clock?: Clock;
}

/**
 * Replaces `LockModule` in tests. Locks behave as usual, but use an in-memory `TestLockBackend` that the test controls.
 *
 * @example
 * const app = await Test.createTestingModule({
 *   imports: [LockTestingModule.forRoot()],
 *   providers: [TicketService],
 * }).compile();
 * await app.get(TestLockBackend).holdElsewhere('event:7');
 * await expect(app.get(TicketService).reserve('7', 2)).rejects.toThrow(LockTimeoutError);
 */
@Module({})
export class LockTestingModule {
  /**
   * Registers the providers of `LockModule.forRoot()`, and a `TestLockBackend` with its class as the injection token.
   * With several named modules, get the backend of each with `app.get(getLockBackendToken(instance))`.
   *
   * @throws LockConfigError if an option is invalid
   */
  static forRoot(input: OrUndefined<LockTestingModuleOptions> = {}): DynamicModule {
    const { clock, ...options } = checkNames('LockTestingModule.forRoot()', input, { clock: 1, ...FOR_ROOT });
    const { prefix, isGlobal = true } = options;

    const backend = new TestLockBackend({ ...(clock && { clock }), ...(prefix !== undefined && { prefix }) });
    const locks = LockModule.forRoot({ ...options, backend });

    return {
      module: LockTestingModule,
      global: isGlobal,
      imports: [locks],
      providers: [{ provide: TestLockBackend, useValue: backend }],
      exports: [locks, TestLockBackend],
    };
  }
}
