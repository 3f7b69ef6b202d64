import { Inject } from '@nestjs/common';
import { nonEmptyText, warnOfSurplus } from '../core/input/checks';
import { inAllCopies } from '../core/runtime/copies';
import { LockService } from '../core/lock-service';

/** @internal Checks the `instance` option, the name of a set-up. @throws LockConfigError */
export function checkInstance(instance: unknown): void {
  if (instance !== undefined) nonEmptyText('instance', instance);
}

/**
 * Injects the `LockService` of a named set-up. The default one needs no decorator, only its type.
 *
 * @param instance - as in `LockModule.forRoot({ instance })`
 * @example
 * constructor(@InjectLockService('ledger') private readonly locks: LockService) {}
 */
export function InjectLockService(instance?: string): PropertyDecorator & ParameterDecorator {
  warnOfSurplus('@InjectLockService', arguments, 1);
  return Inject(getLockServiceToken(instance));
}

/** The injection token of a set-up's `LockService`: the class itself for the default one. */
export function getLockServiceToken(instance?: string): typeof LockService | string {
  checkInstance(instance);
  return instance === undefined ? LockService : `LockService:${instance}`;
}

/** The injection token of a set-up's backend. Override it in tests to avoid connecting to a server. */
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
