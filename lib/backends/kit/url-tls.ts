/**
 * The TLS mode of a URL: none, encryption only, certificate verification, or certificate and host name verification.
 */
export type TlsMode = 'off' | 'encrypted' | 'verified' | 'identified';

/**
 * Matches the spellings of the TLS parameter.
 * Most drivers recognise only one, and connect without TLS if the URL uses another.
 */
const NAME = /^(?:ssl[-_]?(?:mode|accept|enabled)?|(?:use|require)[-_]?(?:ssl|tls)|tls)$/i;

/**
 * Maps the TLS parameter values of MySQL, PostgreSQL and Prisma URLs to a mode.
 * Values are in lower case, without `-` and `_`.
 */
const VALUES: readonly (readonly [TlsMode, RegExp])[] = [
  ['off', /^(disabled?|false|0|off|no|prefer(red)?|allow)$/],
  ['encrypted', /^(required?|noverify|skipverify|acceptinvalidcerts)$/],
  ['verified', /^(true|1|on|yes|verifyca)$/],
  ['identified', /^(strict|verifyfull|verifyidentity)$/],
];

/**
 * Removes the TLS parameter from a URL. Returns the remaining URL and the requested mode.
 *
 * @param isDriverParameter - returns whether the driver understands the parameter, which then stays in the URL
 */
export function takeTls(
  url: string,
  isDriverParameter: (name: string, value: string) => boolean = () => false,
): { readonly url: string; readonly mode: TlsMode | undefined } {
  const [address = '', query] = url.split(/\?(.*)/s, 2);
  const parameters = [...new URLSearchParams(query)];

  const taken = new Set<string>();
  let mode: TlsMode | undefined;
  for (const [name, value] of parameters) {
    if (!NAME.test(name) || isDriverParameter(name, value)) continue;

    const plain = value.toLowerCase().replace(/[-_]/g, '');
    const found = VALUES.find(([, values]) => values.test(plain))?.[0];
    if (found === undefined) continue;

    mode = found;
    taken.add(name);
  }
  if (mode === undefined) return { url, mode };

  const others = parameters.filter(([name]) => !taken.has(name));
  const rest = String(new URLSearchParams(others));
  return { url: rest === '' ? address : `${address}?${rest}`, mode };
}
