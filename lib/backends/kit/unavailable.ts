import { LockUnavailableError } from '../../core/errors';
import { type Advice, worded } from './advice';

/** For databases. */
export const USE_TLS = {
  inCode: 'set "ssl" in the options',
  inCommand: 'add "sslmode=require" to the parameters of the URL',
};

const PASS_AUTHORITY =
  'If it is your own certificate, pass that of its authority as "ca" in the options "tls" (Redis) or "ssl" (SQL), or in "options" (MongoDB)';

/** Errors of TLS, with advice. From https://nodejs.org/api/tls.html#x509-certificate-error-codes and from OpenSSL. */
const TLS: readonly (readonly [RegExp, Advice])[] = [
  [/\baltnames\b/i, { inCode: PASS_AUTHORITY, inCommand: 'Connect to a name that is in the certificate' }],
  [
    /\bcertificate\b/i,
    {
      inCode: PASS_AUTHORITY,
      inCommand: 'If it is your own certificate, set NODE_EXTRA_CA_CERTS to the file with that of its authority',
    },
  ],
  [
    /wrong version number|packet length too long|unknown protocol|not support (SSL|secure)/i,
    {
      inCode: 'The server does not use TLS (SSL) on this port: check the URL and the options',
      inCommand: 'The server does not use TLS (SSL) on this port: check the URL',
    },
  ],
  [
    /insecure transport|no encryption|SSL off/i,
    {
      inCode: `The server requires TLS: ${USE_TLS.inCode}`,
      inCommand: `The server requires TLS: ${USE_TLS.inCommand}`,
    },
  ],
];

/** The message is `what: reason in cause. advice.`, as in "Redis did not answer: ECONNREFUSED. Start the server." */
export function unavailable(what: string, cause?: unknown, advice = adviceForTls(cause)): LockUnavailableError {
  const reason = cause === undefined ? '' : reasonOf(cause);
  const because = reason === '' ? '' : `: ${reason}`;
  return new LockUnavailableError(`${what}${because}.${advice === undefined ? '' : ` ${advice}.`}`, { cause });
}

export function adviceForTls(error: unknown): string | undefined {
  const message = messageOf(error);
  const [, advice] = TLS.find(([text]) => text.test(message)) ?? [];
  return advice && worded(advice);
}

/** Says in the error of a connection that `options` have a `host` without a value, since drivers then use localhost. */
export function explainHost(error: unknown, options: { readonly host?: unknown } = {}): unknown {
  if (!Object.hasOwn(options, 'host') || options.host || !(error as Error | undefined)?.message) return error;
  const hint = ' (the option "host" is not set: is an environment variable missing?)';
  const { message } = error as Error;
  return message.endsWith(hint) ? error : Object.assign(error as Error, { message: message + hint });
}

const NEEDS_LONGER: Advice = {
  inCode: 'If it needs longer, for example to wake up, raise "commandTimeout"',
  inCommand: 'If it needs longer, for example to wake up, try again',
};

/** Says in the error of a connection where that led, unless it does. @param address - `host:port`, or `''` if that is unknown */
export function located(error: unknown, address: string): unknown {
  const { message } = (error ?? {}) as Partial<Error>;
  if (!message || message.includes(address.replace(/:\d+\b.*/s, ''))) return error;
  return Object.assign(error as Error, { message: `${message} (${address})` });
}

/** For a store that has not answered for `ms`. @param address - `host:port`, if it is known */
export function tooSlow(ms: number, address = ''): string {
  return `within ${ms} ms${address && ` (${address})`}. ${worded(NEEDS_LONGER)}`;
}

/** For an error of a driver that has waited for a connection for as long as nestlock does. */
export function adviceForTimeout(error: unknown): string | undefined {
  return /connection timeout|trying to connect|ETIMEDOUT/.test(messageOf(error)) ? worded(NEEDS_LONGER) : undefined;
}

export function capitalized(text: string): string {
  return text[0]!.toUpperCase() + text.slice(1);
}

/** @param error - of any driver. Not checked with `instanceof`, since Jest runs tests in a realm with a different `Error` */
export function messageOf(error: unknown): string {
  const { message, code, errors, lastNodeError } = (error ?? {}) as Record<string, unknown>;
  if (typeof message !== 'string') return String(error);
  if (message !== '') return lastNodeError ? `${message} ${messageOf(lastNodeError)}` : message; // of a Redis Cluster
  if (Array.isArray(errors) && errors.length > 0) return messageOf(errors[0]); // of an AggregateError
  return typeof code === 'string' ? code : message;
}

/** Returns the error's message without its final full stop, for use inside a sentence. */
export const reasonOf = (error: unknown): string => messageOf(error).replace(/\.$/, '');

/** Returns the boot warning for a store that may work later. */
export function notAvailableYet(store: string, error: unknown): string {
  return `${store} is not available yet (${reasonOf(error)}): until it is, every lock fails with LockUnavailableError.`;
}
