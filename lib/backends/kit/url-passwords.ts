// Keeps passwords out of the errors about connection URLs. An unencoded "#", "/", "?" or "&" splits a password, and
// parsers read its parts as the host, the path or a parameter. An error about such a URL must quote none of them.
import { butGot, type Check } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';

/** Completes a sentence about a value with reserved characters. */
export const MUST_BE_ENCODED = 'must be encoded: # as %23, / as %2F, ? as %3F, @ as %40, & as %26 and % as %25.';

/** Matches the scheme of a URL, including any quotes or whitespace before it. */
const SCHEME = /^\W*\w[\w+.-]*:\/\//;

/** Matches the parameters whose values often contain "@", such as `user=app@server`. */
const PARAMETERS_WITH_AT = /[?&](?:\w*(?:user|name|password|host|path|file|cert|prefix)|auth|sslkey)=[^&]*/gi;

/**
 * Redacts an invalid URL for error messages.
 * Keeps only the scheme or a prefix such as `URL=`, since the rest may contain a password.
 */
export function withoutPassword(value: unknown): unknown {
  if (typeof value !== 'string' || butGot(value).endsWith('?') || /^[\w.-]+:\d+$/.test(value)) return value;
  return value.replace(/^\s*((?:jdbc:)?[a-z][\w+.-]*\s*:\s*\/\/?|\w+[ =](?=["']?\w+:\/\/))?.*$/is, '$1…');
}

/** Checks for an "@" after the host, which may be the real end of the credentials. */
export function mayHaveSplitPassword(url: string): boolean {
  const afterScheme = url.replace(SCHEME, '');
  return /^[^/?#]+[/?#].*@/s.test(afterScheme.replace(PARAMETERS_WITH_AT, '?'));
}

/** Returns the names of the parameters after a password parameter. Each may be a part of that password. */
export function namesAfterPassword(url: string): readonly string[] {
  const [, following = ''] = /[?&](?:\w*password|auth)=[^&]*(.*)/is.exec(url) ?? [];
  return [...new URLSearchParams(following).keys()];
}

/** Creates the error for a URL with reserved characters. @param name - the option that contains the URL */
export function unencodedUrl(name: string): LockConfigError {
  return new LockConfigError(`The URL in "${name}" has a user, password or database that ${MUST_BE_ENCODED}`);
}

/** Checks whether a driver has failed to decode its URL, as with the password `50%ab`. */
export function isDecodingError(error: unknown): boolean {
  return (error as Error | undefined)?.name === 'URIError';
}

/** Wraps the check of a URL, and replaces each error that could quote a part of the password. */
export function hidingPassword<T>(check: Check<T>): Check<T> {
  return (name, value) => {
    try {
      return check(name, value);
    } catch (error) {
      const url = typeof value === 'string' || value instanceof URL ? String(value) : '';
      const hasScheme = SCHEME.test(url); // the error about a missing scheme is already redacted
      throw hasScheme && mayHaveSplitPassword(url) ? unencodedUrl(name) : error;
    }
  };
}
