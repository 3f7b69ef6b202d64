// ioredis silently ignores unknown options, and prefers a URL to the options beside it. If such an option says where the
// locks are, they would be on another server or under other keys than the user expects.
import { LockConfigError } from '../../../core/errors';
import { suggestName } from '../../../core/input/option-names';
import { ignoredOption, rejectOverriddenOptions } from '../../kit/sources';
import type { RedisClient } from './client';

/** The ioredis options that say where the locks are. */
const PLACE = ['host', 'port', 'path', 'db', 'keyPrefix', 'name'];

/** Matches the options in which other clients take a URL. */
const URL_OPTION = /^(url|uri|connectionString)$/i;

/**
 * Rejects an option that ioredis does not know, and whose name resembles one in `PLACE`.
 *
 * @param known - the default options of ioredis. A mock may have none
 * @throws LockConfigError
 */
export function rejectUnknownOptions(options: object, known: object | undefined): void {
  if (!known) return;

  const names = [...Object.keys(known), ...PLACE, 'tls'];
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || names.includes(name)) continue;

    const howToMove = howToMoveWith(name, names);
    if (howToMove !== undefined) throw ignoredOption(`"${name}" is not an option of ioredis`, howToMove);
  }
}

/** Returns what to write instead of an unknown option, or `undefined` if the option does not say where the locks are. */
function howToMoveWith(name: string, names: readonly string[]): string | undefined {
  if (URL_OPTION.test(name)) return 'pass the URL as the option "url" of redisBackend()';

  const meant = name === 'hostname' ? 'host' : suggestName(name, names);
  return meant !== undefined && PLACE.includes(meant) ? `write "${meant}"` : undefined;
}

/** Rejects an option that the unconnected client has replaced, usually with a part of the URL. @throws LockConfigError */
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
