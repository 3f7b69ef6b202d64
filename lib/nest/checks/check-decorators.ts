import type { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import type { LockBackend } from '../../core/backend';
import { LockConfigError } from '../../core/errors';
import { visibleLines } from '../../core/runtime/visible';
import type { LockServiceRef } from '../container/lock-service-ref';
import { getLockBackendToken } from '../container/lock.tokens';
import { checkLeaders } from './check-leaders';
import { checkMethods } from './check-methods';
import { findOtherVersions } from './other-versions';
import { findUnlockedOverrides } from './overrides';
import { findSameKeys } from './same-keys';
import { findSameObjects } from './same-objects';
import { warnOfUncoveredInterceptors } from './uncovered-interceptors';

/**
 * Checks the decorators that use this `LockModule`. Each check yields a message for each mistake, so that one startup
 * reports them all.
 *
 * @throws LockConfigError if there is a mistake
 */
export function checkDecorators(modules: ModulesContainer, config: ApplicationConfig, ref: LockServiceRef): void {
  const backend = backendOf(modules, ref);
  const mistakes = new Set([
    ...findOtherVersions(modules),
    ...findUnlockedOverrides(modules, ref),
    ...findSameKeys(modules, ref),
    ...findSameObjects(modules, ref),
    ...checkLeaders(modules, ref, backend),
    ...checkMethods(modules, ref, backend),
  ]);
  if (mistakes.size > 0) throw errorFor([...mistakes]);

  warnOfUncoveredInterceptors(modules, config, ref);
}

function backendOf(modules: ModulesContainer, ref: LockServiceRef): LockBackend | undefined {
  const token = getLockBackendToken(ref.instance);
  return [...modules.values()]
    .map(({ providers }) => providers.get(token)?.instance as LockBackend | undefined)
    .find(Boolean);
}

/** Creates an error with one line for each mistake. */
function errorFor(mistakes: readonly string[]): LockConfigError {
  const error = new LockConfigError(mistakes[0]!);
  if (mistakes.length === 1) return error;

  // The constructor would escape the line breaks. Nest logs the stack trace, which repeats the message.
  const numbered = mistakes.map((mistake, i) => `${i + 1}. ${mistake}`);
  error.message = visibleLines([`Found ${mistakes.length} mistakes in the lock decorators:`, ...numbered]);
  Error.captureStackTrace(error);
  return error;
}
