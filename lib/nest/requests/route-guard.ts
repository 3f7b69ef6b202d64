import type { Server } from 'node:http';
import type { CanActivate, ExecutionContext, NestInterceptor } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { RequestContext } from './request-context';

/** The context of a request to a route that has the guard instead of the global interceptor. */
class GuardedRequest extends RequestContext {
  constructor(
    execution: ExecutionContext,
    readonly interceptor: NestInterceptor,
  ) {
    super(execution);
  }
}

/** Returns the global interceptor if the guard has replaced it on the current request's route. */
export function replacedInterceptor(execution: ExecutionContext): NestInterceptor | undefined {
  const context = RequestContext.current();
  return context instanceof GuardedRequest && context.execution.getHandler() === execution.getHandler()
    ? context.interceptor
    : undefined;
}

/**
 * Replaces the global interceptor with a guard while Nest builds the HTTP routes. The guard makes the request available to `{req.…}` keys,
 * without the RxJS chain that any interceptor adds to each request. Locked routes keep their own `LockInterceptor`. Does nothing if there is
 * another global interceptor: locks must cover that interceptor, and every route then has an RxJS chain anyway.
 *
 * @returns a function that restores the interceptor for the handlers that Nest builds later, such as resolvers and message handlers
 */
export function useGuardForRoutes(
  config: ApplicationConfig,
  interceptor: NestInterceptor,
  server: Partial<Server> | undefined,
): (() => void) | undefined {
  const [first, ...others] = [...config.getGlobalInterceptors(), ...config.getGlobalRequestInterceptors()];
  if (first !== interceptor || others.length > 0) return undefined;
  const guard: CanActivate = {
    canActivate(execution) {
      RequestContext.enter(new GuardedRequest(execution, interceptor));
      return true;
    },
  };
  // The guard must be first: only an async context that is entered before Nest's first `await` reaches the handler.
  config.getGlobalGuards().unshift(guard);
  if (config.getGlobalGuards()[0] !== guard) return undefined; // Nest has returned a copy of its list, so keep the interceptor
  config.getGlobalInterceptors().shift();
  // Before Node.js 24, the async context would otherwise pass to the next request on a keep-alive connection.
  server?.prependListener?.('request', () => RequestContext.current() && RequestContext.enter(undefined));
  return () => {
    const guards = config.getGlobalGuards();
    guards.splice(guards.indexOf(guard), 1);
    if (!config.getGlobalInterceptors().includes(interceptor)) config.addGlobalInterceptor(interceptor);
  };
}
