import { takeTls } from '../../kit/url-tls';

/**
 * The TLS parameters that `pg` understands.
 * `pg` ignores other TLS parameters, and misreads `ssl=false` as a request for TLS.
 */
const PG_TLS_PARAMETERS = /^(sslmode=[a-z-]+|ssl=(true|1|0|no-verify))$/;

const SSLMODE = { off: 'disable', encrypted: 'no-verify', verified: 'verify-full', identified: 'verify-full' };

/** Rewrites the URL's TLS parameters to a form that `pg` understands. */
export function urlForPg(text: string): string {
  const { url, mode } = takeTls(text, (name, value) => PG_TLS_PARAMETERS.test(`${name}=${value}`));
  if (!mode) return url;

  const separator = url.includes('?') ? '&' : '?';
  return `${url}${separator}sslmode=${SSLMODE[mode]}`;
}
