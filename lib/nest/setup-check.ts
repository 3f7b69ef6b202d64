import { Inject, Injectable, type OnModuleInit, Optional, UseInterceptors } from '@nestjs/common';
import { LockNotReadyError } from '../core/errors';
import { LockInterceptor } from './lock.interceptor';
import { injectRef, providedLocks } from './lock-service-ref';
import { getServiceRefToken, importAdvice } from './lock.tokens';

/** Marks the classes of `checkSetup`, in all copies of nestlock. */
export const SETUP_CHECK = Symbol.for('nestlock: setup check');

/**
 * Adds a `LockInterceptor` to the method. Nest creates it in each module that has the class. It fails the boot of an application that
 * lacks the `LockModule` of the method.
 *
 * @param where - names the method in the message
 * @param needsModule - whether a `LockService` among the providers is not enough. Only `LockModule` starts leader elections
 */
export function checkSetup(where: string, instance: string | undefined, { needsModule = false } = {}): MethodDecorator {
  @Injectable()
  class SetupCheck extends LockInterceptor implements OnModuleInit {
    static readonly [SETUP_CHECK] = true;

    @Optional()
    @Inject(getServiceRefToken(instance))
    private readonly ref?: unknown;

    onModuleInit(): void {
      if (!this.ref && (needsModule || !providedLocks(this, instance)))
        throw new LockNotReadyError(`nestlock: ${importAdvice(instance)}. ${where} needs it for its lock.`);
    }
  }
  injectRef(SetupCheck.prototype, instance); // for the locks with scope: 'request', which the interceptor acquires
  return UseInterceptors(SetupCheck);
}
