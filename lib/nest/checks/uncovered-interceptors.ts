import type { NestInterceptor } from '@nestjs/common';
import type { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import { coreOf } from '../../core/service-core';
import type { LockServiceRef } from '../container/lock-service-ref';
import { loggerOf } from '../container/logger';
import { hasMetadata } from '../container/nest-metadata';
import { classesWith, nameOf } from '../container/provided-instances';
import { LockInterceptor } from '../handlers/lock.interceptor';
import { outlastingLocks } from '../handlers/locked-request';
import { USE_METHOD_SCOPE } from '../handlers/request-warnings';
import { lockedMethodsOf } from '../methods/method-locks';

/**
 * Warns about the handlers whose locks do not cover the global interceptors.
 * Most global interceptors commit nothing, so the application is not refused.
 */
export function warnOfUncoveredInterceptors(
  modules: ModulesContainer,
  config: ApplicationConfig,
  ref: LockServiceRef,
): void {
  const globals = config.getGlobalInterceptors();
  if (!coreOf(ref.service)?.canRetain || !isOtherInterceptorOutermost(config, globals)) return;

  const uncovered: string[] = [];
  for (const prototype of classesWith(modules, ref)) {
    for (const { method, locks } of lockedMethodsOf(prototype)) {
      const isHandler = hasMetadata(method, 'route', 'resolver', 'patterns');
      const outlasts = outlastingLocks(method, locks).some(({ instance }) => instance === ref.instance);
      if (isHandler && outlasts) uncovered.push(`${nameOf(prototype)}.${String(locks[0]!.property)}`);
    }
  }

  if (uncovered.length > 0) loggerOf('LockModule').warn(adviceForUncovered(uncovered, globals));
}

/** Checks whether the application's outermost global interceptor is not a `LockInterceptor`. */
function isOtherInterceptorOutermost(config: ApplicationConfig, globals: readonly NestInterceptor[]): boolean {
  const [outermost] = [...globals, ...config.getGlobalRequestInterceptors()];
  // Each copy of nestlock has its own class.
  const hasInterceptorName = outermost?.constructor.name === LockInterceptor.name;
  return outermost !== undefined && !hasInterceptorName && !(outermost instanceof LockInterceptor);
}

/** Returns the warning about the handlers whose locks do not cover the global interceptors. */
function adviceForUncovered(uncovered: readonly string[], globals: readonly NestInterceptor[]): string {
  const isRegistered = globals.some((each) => each instanceof LockInterceptor);
  const cause = isRegistered
    ? 'Since @nestjs/core runs another interceptor before LockInterceptor'
    : 'With globalInterceptor: false';
  const remedy = isRegistered ? '' : 'remove the option or ';
  return (
    `${cause}, the locks of ${uncovered.join(', ')} do not cover the global interceptors. If one of those commits ` +
    `a transaction, ${remedy}move that interceptor to each controller that needs it. ${USE_METHOD_SCOPE}`
  );
}
