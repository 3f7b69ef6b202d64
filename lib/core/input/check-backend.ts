import type { LockBackend } from '../backend';
import { LockConfigError } from '../errors';
import { backendFor, backendForOption, NO_BACKEND } from './backend-advice';
import { checkNames, expected } from './checks';

function isBackend(value: unknown): value is LockBackend {
  const { name, acquire, renew } = (value ?? {}) as Partial<LockBackend>;
  return typeof name === 'string' && typeof acquire === 'function' && typeof renew === 'function';
}

/**
 * Rejects unknown options, as `checkNames` does.
 * If a backend, a URL or a client was passed in the wrong place, the error shows how to write the `backend` option.
 *
 * @throws LockConfigError
 */
export function checkNamesBesideBackend<T extends object>(caller: string, options: T, known: object): T {
  const advice = adviceOnMisplacedBackend(options);
  if (advice !== undefined) throw new LockConfigError(`${caller} expects an object with a backend: ${advice}.`);

  const hasBackend = isBackend((options as { backend?: unknown } | undefined)?.backend);
  if (!hasBackend) rejectStoreOptions(caller, options, known);
  return checkNames(caller, options, known);
}

/** Returns what to write if a URL or a backend was passed instead of the options. Otherwise returns `undefined`. */
function adviceOnMisplacedBackend(options: unknown): string | undefined {
  if (typeof options === 'string') return backendFor(options);
  return isBackend(options) ? '{ backend: … }' : undefined;
}

/** Rejects an unknown option that specifies a store, such as `url`. @throws LockConfigError */
function rejectStoreOptions(caller: string, options: object | undefined, known: object): void {
  for (const [name, value] of Object.entries(options ?? {})) {
    if (Object.hasOwn(known, name)) continue;
    const backend = backendForOption(name, value);
    if (backend !== undefined) {
      throw new LockConfigError(`${caller} has no option "${name}". Write backend: ${backend}.`);
    }
  }
}

/** @throws LockConfigError if the value is not a `LockBackend` */
export function checkBackend(backend: unknown): LockBackend {
  if (isBackend(backend)) return backend;
  if (backend === undefined) throw new LockConfigError(NO_BACKEND);

  const example = backendFor(backend) ?? 'redisBackend(url)';
  const { message } = expected('backend', `a LockBackend, such as ${example}`, backend);
  if (typeof backend === 'function') throw new LockConfigError(`${message} Call it.`);
  throw new LockConfigError('then' in Object(backend) ? `${message} Await it.` : message);
}
