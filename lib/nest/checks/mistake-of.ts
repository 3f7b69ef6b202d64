import { LockConfigError } from '../../core/errors';

/** Runs a check, and yields the message of its `LockConfigError`, if it throws one. */
export function* mistakeOf(check: () => void): Generator<string> {
  try {
    check();
  } catch (error) {
    if (!(error instanceof LockConfigError)) throw error;
    yield error.message;
  }
}
