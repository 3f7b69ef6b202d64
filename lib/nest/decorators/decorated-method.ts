import { show } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';
import type { AnyMethod } from '../keys/method-key';

/**
 * Returns the decorated method, and its name for messages (`where`).
 *
 * @throws LockConfigError if the target is not an instance method
 */
export function methodOf(
  decorator: string,
  target: unknown,
  property: unknown,
  descriptor: PropertyDescriptor | undefined,
): { method: AnyMethod; where: string } {
  if (typeof property === 'object') {
    throw new LockConfigError(`${decorator} needs "experimentalDecorators": true in tsconfig.json, as Nest does.`);
  }
  if (property === undefined || typeof descriptor === 'number') {
    throw new LockConfigError(
      `${decorator} is for methods, but was applied to ${className(target)} or a parameter of its methods.`,
    );
  }

  const where = `${className(target)}.${String(property)}`;
  if (typeof target === 'function') {
    throw new LockConfigError(`${where} is static; ${decorator} is for instance methods.`);
  }
  if (descriptor?.get || descriptor?.set) {
    throw new LockConfigError(`${where} is an accessor; ${decorator} is for methods.`);
  }
  if (typeof descriptor?.value !== 'function') {
    const found = descriptor ? show(descriptor.value) : 'a property';
    throw new LockConfigError(`${where} is ${found}; ${decorator} is for methods.`);
  }

  return { method: descriptor.value as AnyMethod, where };
}

/**
 * Rejects a decorator written without parentheses, which receives its target instead of a key.
 *
 * @throws LockConfigError
 */
export function checkCalled(decorator: string, args: ArrayLike<unknown>): void {
  const { 0: target, 1: property } = args;
  const isClass = typeof target === 'function' && /^class\b/.test(String(target));
  const isMethod = args.length === 3 && typeof target === 'object' && typeof property === 'string';
  if (isClass || isMethod) throw new LockConfigError(`${decorator} needs a key: ${decorator}('report').`);
}

function className(target: unknown): string {
  if (typeof target === 'function') return target.name;
  return (target as { constructor?: { name?: string } } | null)?.constructor?.name ?? 'a class';
}
