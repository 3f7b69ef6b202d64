import { show } from '../../../core/input/checks';
import { LockConfigError } from '../../../core/errors';
import { mayHaveSplitPassword, unencodedUrl } from '../../kit/url-passwords';
import { takeTls } from '../../kit/url-tls';

/** The value of mysql2's `ssl` option for each TLS mode. */
const SSL = {
  off: undefined,
  encrypted: { rejectUnauthorized: false },
  verified: { rejectUnauthorized: true },
  identified: { rejectUnauthorized: true, verifyIdentity: true },
};

const TLS_ADVICE =
  'Replace that parameter with "sslmode=require", or with "sslmode=verify-full" to check the certificate. ' +
  "Or, in code, remove it and pass mysql2's option: mysqlBackend({ url, options: { ssl: { … } } }).";

/** Converts the URL's TLS parameters to mysql2's `ssl` option. @throws LockConfigError for an unknown TLS parameter */
export function resolveTls(text: string): { readonly uri: string; readonly ssl?: object } {
  const { url, mode } = takeTls(text);
  for (const [name, value] of new URL(url).searchParams) {
    if (!/ssl|tls/i.test(name) || name === 'ssl') continue; // mysql2 parses "ssl" itself, as JSON or a profile name
    if (mayHaveSplitPassword(text)) throw unencodedUrl('url');

    const parameter = show(`${name}=${value}`);
    throw new LockConfigError(`The URL asks for TLS with ${parameter}, which nestlock does not know. ${TLS_ADVICE}`);
  }

  const ssl = mode && SSL[mode];
  return { uri: url, ...(ssl && { ssl }) };
}
