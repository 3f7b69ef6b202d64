import { Inject } from '@nestjs/common';
import { nonEmptyText, warnOfSurplus } from '../core/input/checks';
import { inAllCopies } from '../core/runtime/copies';
import { LockService } from '../core/lock-service';

/** @internal Checks the `instance` option, the name of a set-up. @throws LockConfigError */
export function checkInstance(instance: unknown): void {
  if (instance !== undefined) nonEmptyText('instance', instance);
}

/**
 * Injects the `LockService` of a named module. The service of the unnamed module is injected by its type, without a decorator.
 *
 * @param instance - the name in `LockModule.forRoot({ instance })`
 * @throws LockConfigError if `instance` is not a non-empty string
 * @example
 * constructor(@InjectLockService('ledger') private readonly locks: LockService) {}
 */
export function InjectLockService(instance?: string): PropertyDecorator & ParameterDecorator {
  warnOfSurplus('@InjectLockService', arguments, 1);
  return Inject(getLockServiceToken(instance));
}

/** Returns the injection token of a named module's `LockService` or, without `instance`, the class `LockService`. */
export function getLockServiceToken(instance?: string): typeof LockService | string {
  checkInstance(instance);
  return instance === undefined ? LockService : `LockService:${instance}`;
}

/** Returns the injection token of a module's backend. Override that provider in tests to avoid connecting to a server. */
export function getLockBackendToken(instance?: string): string {
  checkInstance(instance);
  return instance === undefined ? 'LockBackend' : `LockBackend:${instance}`;
}

/** Metadata key of locked methods. The value is the key of the `LockServiceRef` that they use. */
export const LOCKED_BY = Symbol.for('nestlock: locked by');

/**
 * @internal The name of the property into which Nest injects a set-up's `LockServiceRef`. Nest shows it if the ref is missing, so
 * it says what to do.
 */
export function getServiceRefKey(instance?: string): symbol {
  return Symbol.for(`nestlock: ${importAdvice(instance)}`);
}

/** @internal */
export function importAdvice(instance?: string): string {
  const call = instance === undefined ? 'LockModule.forRoot()' : `LockModule.forRoot({ instance: '${instance}' })`;
  return `import ${call} in the root module`;
}

type Token = new () => unknown;

const tokens = inAllCopies('tokens', () => new Map<symbol, Token>());

/** @internal The injection token of a set-up's `LockServiceRef`. A class, since many mockers only mock classes. */
export function getServiceRefToken(instance?: string): Token {
  const key = getServiceRefKey(instance);
  const token = tokens.get(key) ?? class LockServiceRef {};
  tokens.set(key, token);
  return token;
}
