import { LockUnavailableError } from '../../core/errors';

/** Advice on enabling TLS for a SQL database. */
export const USE_TLS = 'add "sslmode=require" to the parameters of the URL or, in code, set "ssl" in the options';

const CA_ADVICE =
  'If it is your own certificate, set NODE_EXTRA_CA_CERTS to the file with its CA certificate. ' +
  'Or, in code, pass its CA certificate as "ca" in the options "tls" (Redis), "ssl" (SQL) or "options" (MongoDB), ' +
  'and with PostgreSQL remove "sslmode" and "ssl" from the URL';

/**
 * TLS error patterns with advice. Sources: https://nodejs.org/api/tls.html#x509-certificate-error-codes and OpenSSL.
 */
const TLS: readonly (readonly [RegExp, string])[] = [
  [
    /RSA public key/,
    'Add "sslmode=require" to the parameters of the URL or, on a trusted network, "allowPublicKeyRetrieval=true"',
  ],
  [/\baltnames\b/i, 'Connect to a name that is in the certificate'],
  [/\bcertificate\b/i, CA_ADVICE],
  [
    /wrong version number|packet length too long|unknown protocol|not support (SSL|secure)/i,
    'The server does not use TLS (SSL) on this port: check the URL and, in code, the options',
  ],
  [/insecure transport|no encryption|SSL off/i, `The server requires TLS: ${USE_TLS}`],
];

/**
 * Creates an error with the message `<what>: <cause>. <advice>.`, such as "Redis did not answer: ECONNREFUSED.
 * Start the server."
 */
export function unavailable(what: string, cause?: unknown, advice = adviceForTls(cause)): LockUnavailableError {
  const reason = cause === undefined ? '' : reasonOf(cause);
  const because = reason === '' ? '' : `: ${reason}`;
  const suggestion = advice === undefined ? '' : ` ${advice}.`;
  return new LockUnavailableError(`${what}${because}.${suggestion}`, { cause });
}

export function adviceForTls(error: unknown): string | undefined {
  const message = messageOf(error);
  return TLS.find(([pattern]) => pattern.test(message))?.[1];
}

/**
 * Adds a hint to a connection error if `options.host` is present but empty, because drivers then fall
 * back to localhost.
 */
export function explainHost(error: unknown, options: { readonly host?: unknown } = {}): unknown {
  const isHostEmpty = Object.hasOwn(options, 'host') && !options.host;
  if (!isHostEmpty || !(error as Error | undefined)?.message) return error;

  const hint = ' (the option "host" is not set: is an environment variable missing?)';
  const { message } = error as Error;
  return message.endsWith(hint) ? error : Object.assign(error as Error, { message: message + hint });
}

const TIMEOUT_ADVICE = 'If it needs longer, for example to wake up, raise "commandTimeout" (in the CLI, try again)';

/** Advice for a timeout while all connections are in use. A server that has stopped answering has that effect too. */
export const BACKLOG_ADVICE =
  "Requests were waiting for nestlock's own connections. " +
  'If the server is healthy, start fewer locked calls at a time, for example 50';

/**
 * Appends the address to a connection error, unless the message has the host.
 *
 * @param address - `host:port`, or `''` if unknown
 */
export function withAddress(error: unknown, address: string): unknown {
  const { message } = (error ?? {}) as Partial<Error>;
  if (!message) return error;

  const host = address.replace(/:\d+\b.*/s, '');
  if (message.includes(host)) return error;
  return Object.assign(error as Error, { message: `${message} (${address})` });
}

/**
 * Returns the end of a timeout message: "within … ms", the address and advice.
 *
 * @param address - `host:port`, if known
 */
export function timeoutDetails(ms: number, address = ''): string {
  const where = address && ` (${address})`;
  return `within ${ms} ms${where}. ${TIMEOUT_ADVICE}`;
}

/**
 * Returns the timeout advice if the driver timed out while connecting.
 * SQL drivers use `commandTimeout` as their connection timeout.
 */
export function adviceForTimeout(error: unknown): string | undefined {
  return /connection timeout|trying to connect|ETIMEDOUT/.test(messageOf(error)) ? TIMEOUT_ADVICE : undefined;
}

export function capitalized(text: string): string {
  return text[0]!.toUpperCase() + text.slice(1);
}

/**
 * Returns the message of any driver's error.
 * Avoids `instanceof`, because Jest runs tests in a realm with a different `Error`.
 */
export function messageOf(error: unknown): string {
  const { message, code, errors, lastNodeError } = (error ?? {}) as Record<string, unknown>;
  if (typeof message !== 'string') return String(error);
  // `lastNodeError` is a field of Redis Cluster errors.
  if (message !== '') return lastNodeError ? `${message} ${messageOf(lastNodeError)}` : message;
  if (Array.isArray(errors) && errors.length > 0) return messageOf(errors[0]); // an AggregateError
  return typeof code === 'string' ? code : message;
}

/** Returns the error's message without its final full stop, for use inside a sentence. */
export const reasonOf = (error: unknown): string => messageOf(error).replace(/\.$/, '');

/** Returns the warning to log at boot if the store is unavailable but may work later. */
export function notAvailableYet(store: string, error: unknown): string {
  return `${store} is not available yet (${reasonOf(error)}): until it is, every lock fails with LockUnavailableError.`;
}
