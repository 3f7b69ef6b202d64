import { LockConfigError } from '../../core/errors';
import { type Advice, worded } from './advice';
import { messageOf } from './unavailable';

/** An optional package that a backend needs. */
interface DriverPackage {
  /** The factory of the backend, for messages: `redisBackend`. */
  readonly caller: string;
  readonly name: string;
  /** The major versions that the backend is tested with, oldest first. */
  readonly versions: readonly string[];
  /**
   * Loads the package, or its package.json; returns the result of `fail` if there is an error. Calls `require` with a literal
   * name, since bundlers and Jest look for that, and in a `try`, so that bundlers accept a missing package: users who pass a
   * client do not need it.
   */
  load(part: 'driver' | 'manifest', fail: (error: unknown) => unknown): unknown;
  /** What else to do if the package is missing. */
  readonly alternative?: Advice;
  /** What to do if the package is installed, but cannot be loaded. */
  readonly advice?: string;
}

/** @throws LockConfigError if the package is missing or broken, or has an unsupported version */
export function loadDriver<T>({ caller, name, versions, load, alternative = '', advice = '' }: DriverPackage): T {
  const user = worded({ inCode: `${caller}()`, inCommand: 'nestlock' });
  // Check the version first, since an unsupported one may fail to load. In a bundle, there may be no package.json.
  const { version } = load('manifest', () => ({})) as { version?: string };
  if (version !== undefined && !versions.includes(version.split('.')[0]!)) {
    throw new LockConfigError(
      `${user} works with ${name} ${versions.join(' and ')}, found ${version}. Run: npm install ${name}@${versions.at(-1)}`,
    );
  }
  return load('driver', (cause) => {
    const { reason, isMissing } = loadFailure(name, cause);
    throw new LockConfigError(
      isMissing
        ? `${user} needs the package "${name}". Run: npm install ${name}${worded(alternative)}`
        : `${user} cannot load the package "${name}" (${reason}). ${advice}`.trimEnd(),
      { cause },
    );
  }) as T;
}

/** Returns the first line of the error from loading a package, and whether the package is not installed. */
export function loadFailure(name: string, error: unknown): { reason: string; isMissing: boolean } {
  const reason = messageOf(error).split('\n', 1)[0]!.replace(/\.$/, '');
  return { reason, isMissing: new RegExp(`Cannot find (module|package) '${name}['/]`).test(reason) };
}

/** Returns the driver's class that defines the method, even if the object is of a subclass with another constructor. */
export function driverClassOf(instance: object, method: string): new (...args: unknown[]) => unknown {
  let found = instance;
  for (let level: unknown = instance; level; level = Object.getPrototypeOf(level)) {
    if (Object.hasOwn(level, method)) found = level;
  }
  return found.constructor as new (...args: unknown[]) => unknown;
}
