import { Inject, Injectable, type OnModuleInit, Optional, UseInterceptors } from '@nestjs/common';
import { LockNotReadyError } from '../../core/errors';
import { sharedSymbol, VERSION } from '../../core/runtime/copies';
import { LockInterceptor } from './lock.interceptor';
import { injectRef, providedLocks } from '../container/lock-service-ref';
import { getServiceRefToken, importAdvice } from '../container/lock.tokens';

/** Marks the interceptor classes that `useHandlerInterceptor` creates, in all copies of nestlock. */
export const HANDLER_INTERCEPTOR = sharedSymbol('handler interceptor');

/**
 * Returns a decorator that adds a `LockInterceptor` to the method. Nest instantiates the interceptor in each module
 * that provides the method's class. The interceptor fails the boot if the application lacks the method's `LockModule`.
 *
 * @param where - the method's name, for the error message
 * @param needsModule - requires `LockModule` even if a `LockService` is provided directly, since only the module starts
 *   leader elections
 */
export function useHandlerInterceptor(
  where: string,
  instance: string | undefined,
  { needsModule = false } = {},
): MethodDecorator {
  @Injectable()
  class HandlerInterceptor extends LockInterceptor implements OnModuleInit {
    static readonly [HANDLER_INTERCEPTOR] = true;

    @Optional()
    @Inject(getServiceRefToken(instance))
    private readonly ref?: object;

    onModuleInit(): void {
      if (this.ref) return;
      if (needsModule || !providedLocks(this, instance)) {
        throw new LockNotReadyError(
          `nestlock: ${importAdvice(instance)}. ${where} needs it for its lock. The module must come from ` +
            `nestlock ${VERSION}, like the decorator: "npm ls nestlock" lists the installed versions.`,
        );
      }
    }
  }

  // The interceptor acquires the locks with scope: 'request'.
  injectRef(HandlerInterceptor.prototype, instance);
  return UseInterceptors(HandlerInterceptor);
}
