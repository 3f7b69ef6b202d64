import type { LockBackend } from '../backend';
import { LockConfigError } from '../errors';
import { backendFor, backendForOption } from './backend-advice';
import { checkNames, expected } from './checks';

function isBackend(value: unknown): value is LockBackend {
  const { name, acquire, renew } = (value ?? {}) as Partial<LockBackend>;
  return typeof name === 'string' && typeof acquire === 'function' && typeof renew === 'function';
}

/**
 * Rejects unknown options, as `checkNames` does. If a backend, a URL or a client was passed in the wrong place, the error shows how to
 * write the `backend` option.
 *
 * @throws LockConfigError
 */
export function checkNamesBesideBackend<T extends object>(caller: string, options: T, known: object): T {
  const advice = typeof options === 'string' ? backendFor(options) : isBackend(options) ? '{ backend: … }' : undefined;
  if (advice !== undefined) throw new LockConfigError(`${caller} expects an object with a backend: ${advice}.`);
  const hasBackend = isBackend((options as { backend?: unknown } | undefined)?.backend);
  for (const [name, value] of hasBackend ? [] : Object.entries(options ?? {})) {
    const backend = Object.hasOwn(known, name) ? undefined : backendForOption(name, value);
    if (backend !== undefined)
      throw new LockConfigError(`${caller} has no option "${name}". Write backend: ${backend}.`);
  }
  return checkNames(caller, options, known);
}

/** @throws LockConfigError if the value is not a `LockBackend` */
export function checkBackend(backend: unknown): LockBackend {
  if (isBackend(backend)) return backend;
  const { message } = expected(
    'backend',
    `a LockBackend, such as ${backendFor(backend) ?? 'memoryBackend()'}`,
    backend,
  );
  throw new LockConfigError('then' in Object(backend) ? `${message} Await it.` : message);
}
