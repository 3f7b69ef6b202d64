// ioredis silently ignores unknown options, and prefers a URL to the options beside it. If such an option says where
// the locks are, they would be on another server or under other keys than the user expects.
import { LockConfigError } from '../../../core/errors';
import { suggestName } from '../../../core/input/option-names';
import { differs, ignoredOption, rejectOverriddenOptions } from '../../kit/sources';
import type { RedisClient } from './client';

/** The ioredis options that say where the locks are. */
const PLACE = ['host', 'port', 'path', 'db', 'keyPrefix', 'name'];

/** Matches the options in which other clients take a URL. */
const URL_OPTION = /^(url|uri|connectionString)$/i;

/** Options of other clients that are no misspellings of `path` and `port`. */
const UNRELATED = ['pass', 'pool'];

/**
 * Rejects an option that ioredis does not know, if its name resembles one in `PLACE` and it names another place than
 * the client uses.
 *
 * @param known - the default options of ioredis. A mock may have none
 * @throws LockConfigError
 */
export function rejectUnknownOptions(
  options: object,
  url: string | undefined,
  client: RedisClient,
  known: object | undefined,
): void {
  if (!known) return;

  const names = [...Object.keys(known), ...PLACE, ...UNRELATED, 'tls'];
  for (const [name, value] of Object.entries(options)) {
    if (names.includes(name)) continue;

    const problem = `"${name}" is not an option of ioredis`;
    if (URL_OPTION.test(name) && differs(value, url)) {
      throw ignoredOption(problem, 'pass the URL as the option "url" of redisBackend()');
    }

    const meant = name === 'hostname' ? 'host' : suggestName(name, names);
    if (meant === undefined || !PLACE.includes(meant)) continue;
    if (differs(value, Reflect.get(client.options ?? {}, meant))) throw ignoredOption(problem, `write "${meant}"`);
  }
}

/** Rejects an option that the unconnected client has replaced, usually from the URL. @throws LockConfigError */
export function rejectIgnoredOptions(options: { readonly ssl?: unknown }, client: RedisClient): void {
  const isMock = !('status' in client);
  if (isMock) return;

  const used: { readonly tls?: unknown } = client.options ?? {};
  rejectOverriddenOptions(options, used, PLACE);
  if (options.ssl && !used.tls) {
    throw new LockConfigError(
      '"ssl" is not an option of ioredis, so the connection would not be encrypted. ' +
        'Write "tls" instead, or remove the option if the server has no TLS.',
    );
  }
}
