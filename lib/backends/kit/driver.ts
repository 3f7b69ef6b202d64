import { LockConfigError } from '../../core/errors';
import { messageOf } from './unavailable';

/** An optional package that a backend needs. */
interface DriverPackage {
  /** The name of the backend's factory function, for error messages, such as `redisBackend`. */
  readonly caller: string;
  readonly name: string;
  /** The major versions that the backend is tested with, oldest first. */
  readonly versions: readonly string[];
  /**
   * Loads the package or its package.json. On an error, returns the result of `fail`. Implementations must call
   * `require` with a string literal, which bundlers and Jest look for. They must do so inside `try`, so that bundlers
   * tolerate a missing package: users who pass their own client do not need it.
   */
  load(part: 'driver' | 'manifest', fail: (error: unknown) => unknown): unknown;
  /** An alternative to installing the package, suggested if it is missing. */
  readonly alternative?: string;
  /** Advice for when the package is installed but cannot be loaded. */
  readonly advice?: string;
}

/** @throws LockConfigError if the package is missing or broken, or has an unsupported version */
export function loadDriver<T>({ caller, name, versions, load, alternative = '', advice = '' }: DriverPackage): T {
  // Check the version first, since an unsupported version may fail to load. A bundle may have no package.json.
  const { version } = load('manifest', () => ({})) as { version?: string };
  const isUnsupported = version !== undefined && !versions.includes(version.split('.')[0]!);
  if (isUnsupported) {
    const supported = new Intl.ListFormat('en-GB').format(versions);
    throw new LockConfigError(
      `${caller}() works with ${name} ${supported}, found ${version}. Run: npm install ${name}@${versions.at(-1)}`,
    );
  }

  return load('driver', (cause) => {
    const { reason, isMissing } = loadFailure(name, cause);
    throw new LockConfigError(
      isMissing
        ? `${caller}() needs the package "${name}". Run: npm install ${name}${alternative}`
        : `${caller}() cannot load the package "${name}" (${reason}). ${advice}`.trimEnd(),
      { cause },
    );
  }) as T;
}

/** Returns the first line of the error from loading a package, and whether the package is not installed. */
function loadFailure(name: string, error: unknown): { reason: string; isMissing: boolean } {
  const reason = messageOf(error).split('\n', 1)[0]!.replace(/\.$/, '');
  return { reason, isMissing: new RegExp(`Cannot find (module|package) '${name}['/]`).test(reason) };
}

/**
 * Returns the driver's own class, even for an instance of a subclass, by finding the topmost prototype that
 * defines `method`.
 */
export function driverClassOf(instance: object, method: string): new (...args: unknown[]) => unknown {
  let found = instance;
  for (let level: unknown = instance; level; level = Object.getPrototypeOf(level)) {
    if (Object.hasOwn(level, method)) found = level;
  }
  return found.constructor as new (...args: unknown[]) => unknown;
}
