import { type Check, expected, unwrapped } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';
import { hidingPassword, MUST_BE_ENCODED, unencodedUrl, withoutPassword } from './url-passwords';

/** The format of a store's connection URLs. */
export interface UrlFormat {
  /** Maps each accepted scheme, in lower case, to the scheme that the driver expects. */
  readonly schemes: Readonly<Record<string, string>>;
  /** Describes the expected URL in error messages: `a URL that begins with "redis://"`. */
  readonly what: string;
  /** Advice for the error about a URL with several hosts. */
  readonly severalHosts?: string;
  /** Whether the URL may list several hosts, with commas. */
  readonly allowsSeveralHosts?: boolean;
  /** Whether the URL may have a user but no host, because a parameter can name a Unix socket. */
  readonly hasSockets?: boolean;
}

/** Splits a URL into its scheme, its authority and the rest (path and parameters). */
const PARTS = /^(?<scheme>[a-z][\w+.-]*):\/\/(?<authority>[^/?#]*)(?<rest>.*)$/is;

/**
 * Matches a missing value in a URL: an interpolated `undefined`, `null`, `NaN` or `[object …]`, or an unexpanded
 * `${VARIABLE}`.
 */
const UNSET = /(?<=^|[/:@])(?:undefined|null|NaN)(?=[/:@]|$)|\[object \w+\]|\$\{\w*\}/;

/**
 * Matches an unexpanded placeholder in a host: `$HOST`, `{{host}}`, `<host>`.
 * Tries only the first "{" and the first "<", because a search from each would take quadratic time.
 */
const PLACEHOLDER = /\$\{?\w+\}?|\{(?<=^[^{]*\{).*\}|<(?<=^[^<]*<).*>/s;

/**
 * Matches the placeholders that an error may quote. Any other may be the start of a password, in a URL that an env file
 * has cut off at "#".
 */
const VARIABLE_NAME =
  /(?:\b|_|pg|db)(?:host(?:name)?|port|addr(?:ess)?|server|url|endpoint|cluster)s?(?:\b|_)|^\$\{\w+\}$/i;

/**
 * Returns a check that normalises a user-supplied URL for the driver.
 * The check throws a LockConfigError that names the cause, and omits every part of the URL that could be a password.
 */
export function connectionUrl(format: UrlFormat): Check<string> {
  return hidingPassword((name, value) => {
    const { severalHosts } = format;
    const text = typeof value === 'string' || value instanceof URL ? String(value) : '';
    const { scheme, authority, rest } = partsOf(text);

    const known = Object.entries(format.schemes).find(([each]) => each === scheme.toLowerCase())?.[1];
    if (known === undefined) {
      const { message } = expected(name, format.what, withoutPassword(value));
      const isSeveral = /sentinel|cluster/i.test(scheme) && severalHosts !== undefined;
      throw new LockConfigError(isSeveral ? `${message} ${severalHosts}` : message);
    }

    const credentials = authority.slice(0, authority.lastIndexOf('@') + 1);
    const host = authority.slice(credentials.length);
    checkParts(name, { credentials, host, rest });

    const url = `${known}://${authority}${rest}`.replace(/%(?![\da-f]{2})/gi, '%25');
    // Encode "@" in a password. Otherwise the MongoDB driver treats the rest of the password as the host, and
    // shows it in errors.
    if (format.allowsSeveralHosts) return url.replace(/^[^/]*\/\/[^/?]*(?=@)/, (start) => start.replaceAll('@', '%40'));

    if (host.includes(',')) {
      const advice = severalHosts ?? 'Use the host of the primary, or of a proxy.';
      throw invalidUrl(name, `has several hosts. ${advice}`);
    }

    const withHost = format.hasSockets ? url.replace(/@(?=[/?]|$)/, '@localhost') : url;
    if (URL.canParse(withHost)) return url;
    throw invalidUrl(name, `has no valid host and port. Expected ${format.what}. A password ${MUST_BE_ENCODED}`);
  });
}

/** Checks the parts of a URL for missing values and unencoded delimiters. @throws LockConfigError */
function checkParts(name: string, { credentials, host, rest }: Record<'credentials' | 'host' | 'rest', string>): void {
  if (UNSET.test(credentials)) {
    throw invalidUrl(name, 'has a user or password without a value. Is an environment variable unset?');
  }

  const placeholder = PLACEHOLDER.exec(host);
  if (placeholder && !VARIABLE_NAME.test(placeholder[0])) {
    throw invalidUrl(
      name,
      `has a placeholder in its host or port. Is an environment variable unset? A password ${MUST_BE_ENCODED}`,
    );
  }

  const path = rest.replace(/[?#].*/s, '');
  const unset = placeholder ?? UNSET.exec(host + path);
  if (unset) throw invalidUrl(name, `contains "${unset[0]}". Is an environment variable unset?`);
  if (credentials + host + rest === '') throw invalidUrl(name, 'has no host. Is an environment variable unset?');

  if (hasUnencodedDelimiter(rest)) throw unencodedUrl(name);
}

function invalidUrl(name: string, why: string): LockConfigError {
  return new LockConfigError(`The URL in "${name}" ${why}`);
}

function partsOf(text: string): { readonly scheme: string; readonly authority: string; readonly rest: string } {
  const { scheme = '', authority = '', rest = '' } = PARTS.exec(unwrapped(text))?.groups ?? {};
  return { scheme, authority, rest };
}

/**
 * Returns whether the part after the host has `@` outside a parameter value: a sign of an unencoded user,
 * password or database.
 */
function hasUnencodedDelimiter(rest: string): boolean {
  const [path = '', query = ''] = rest.split(/\?(.*)/s, 2);
  const isInFragment = /^[^#]*#.*@/s.test(query);
  const isInName = query.split('&').some((parameter) => /^[^=]*@/.test(parameter));
  return path.includes('@') || isInFragment || isInName;
}

/**
 * Removes nestlock's own parameters, which the driver does not know, from a URL. Returns them with the remaining URL.
 */
export function takeParameters(
  url: string,
  isOurs: (name: string) => boolean = () => true,
): { readonly url: string; readonly taken: Readonly<Record<string, string>> } {
  const [address = '', query] = url.split(/\?(.*)/s, 2);
  const all = [...new URLSearchParams(query)];
  const taken = all.filter(([name]) => isOurs(name));
  if (taken.length === 0) return { url, taken: {} };

  const others = all.filter(([name]) => !isOurs(name));
  const rest = String(new URLSearchParams(others));
  return { url: rest === '' ? address : `${address}?${rest}`, taken: Object.fromEntries(taken) };
}
