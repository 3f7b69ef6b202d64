import { butGot, type Check, expected, unwrapped } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';
import { type Advice, worded } from './advice';

/** How the URLs of a store look. */
export interface UrlFormat {
  /** The schemes, in lower case, each with the one that the driver knows for it. */
  readonly schemes: Readonly<Record<string, string>>;
  /** What the URL is, for messages: `a URL that begins with "redis://"`. */
  readonly what: string;
  /** What to do about several hosts, for messages. */
  readonly severalHosts?: Advice;
  /** Whether the URL may list several hosts, with commas. */
  readonly allowsSeveralHosts?: boolean;
  /** Whether there may be a user without a host, since a parameter names the socket. */
  readonly hasSockets?: boolean;
}

/** `scheme://authority`, and the rest: a path, parameters. */
const PARTS = /^(?<scheme>[a-z][\w+.-]*):\/\/(?<authority>[^/?#]*)(?<rest>.*)$/is;

/** What a template literal writes for a variable that is not set, and a variable that nothing has replaced. */
const UNSET = /(?<=^|[/:@])(?:undefined|null|NaN)(?=[/:@]|$)|\[object \w+\]|\$\{\w*\}/;

/** A variable in a host that nothing has replaced: `$HOST`, `{{host}}`, `<host>`. */
const PLACEHOLDER = /\$\{?\w+\}?|\{.*\}|<.*>/s;

/** What messages may say of a text that is no address: its scheme, or a word before that. The rest may be a password. */
export function withoutPassword(value: unknown): unknown {
  if (typeof value !== 'string' || butGot(value).endsWith('?') || /^[\w.-]+:\d+$/.test(value)) return value;
  return value.replace(/^\s*((?:jdbc:)?[a-z][\w+.-]*\s*:\s*\/\/?|\w+[ =](?=["']?\w+:\/\/))?.*$/is, '$1…');
}

/**
 * Reads a URL as people type it, and returns it as drivers want it. The errors name the cause, and show nothing of the URL that could
 * be a password. @throws LockConfigError
 */
export function connectionUrl(format: UrlFormat): Check<string> {
  return (name, value) => {
    const severalHosts = format.severalHosts && worded(format.severalHosts);
    const fail = (why: string): never => {
      throw new LockConfigError(`The URL in "${name}" ${why}`);
    };
    const { scheme, authority, rest } = partsOf(typeof value === 'string' || value instanceof URL ? String(value) : '');
    const known = Object.entries(format.schemes).find(([each]) => each === scheme.toLowerCase())?.[1];
    if (known === undefined) {
      const { message } = expected(name, format.what, withoutPassword(value));
      const isSeveral = /sentinel|cluster/i.test(scheme) && severalHosts !== undefined;
      throw new LockConfigError(isSeveral ? `${message} ${severalHosts}` : message);
    }
    const credentials = authority.slice(0, authority.lastIndexOf('@') + 1);
    if (UNSET.test(credentials)) fail('has a user or password without a value. Is an environment variable unset?');
    const host = authority.slice(credentials.length);
    const unset = (PLACEHOLDER.exec(host) ?? UNSET.exec(host + rest.replace(/[?#].*/s, '')))?.[0];
    if (unset !== undefined) fail(`contains "${unset}". Is an environment variable unset?`);
    if (authority + rest === '') fail('has no host. Is an environment variable unset?');
    if (isSplit(rest)) {
      fail(
        'has a user, password or database that must be encoded: # as %23, / as %2F, ? as %3F, @ as %40 and % as %25.',
      );
    }
    const url = `${known}://${authority}${rest}`.replace(/%(?![\da-f]{2})/gi, '%25');
    // The MongoDB driver would take the rest of a password with "@" for the host, and show it in errors.
    if (format.allowsSeveralHosts) return url.replace(/(?<=^[^/]*\/\/[^/?]*)@(?=[^/?]*@)/g, '%40');
    const isSeveral = host.includes(',');
    if (!isSeveral && URL.canParse(format.hasSockets ? url.replace(/@(?=[/?]|$)/, '@localhost') : url)) return url;
    return fail(
      isSeveral
        ? `has several hosts. ${severalHosts ?? 'Write the one of the primary, or of a proxy.'}`
        : `has no valid host and port. Expected ${format.what}.`,
    );
  };
}

function partsOf(text: string): { readonly scheme: string; readonly authority: string; readonly rest: string } {
  const { scheme = '', authority = '', rest = '' } = PARTS.exec(unwrapped(text))?.groups ?? {};
  return { scheme, authority, rest };
}

/** Whether a character of a user, password or database has ended it too early. Only the values of parameters may have an `@`. */
function isSplit(rest: string): boolean {
  const [path = '', query = ''] = rest.split(/\?(.*)/s, 2);
  return path.includes('@') || /#.*@/s.test(query) || query.split('&').some((parameter) => /^[^=]*@/.test(parameter));
}

/** Takes parameters that the driver does not know out of a URL. */
export function takeParameters(
  url: string,
  isOurs: (name: string) => boolean = () => true,
): { readonly url: string; readonly taken: Readonly<Record<string, string>> } {
  const [address = '', query] = url.split(/\?(.*)/s, 2);
  const all = [...new URLSearchParams(query)];
  const taken = all.filter(([name]) => isOurs(name));
  if (taken.length === 0) return { url, taken: {} };
  const rest = String(new URLSearchParams(all.filter((each) => !taken.includes(each))));
  return { url: rest === '' ? address : `${address}?${rest}`, taken: Object.fromEntries(taken) };
}
