import { LockConfigError } from '../../core/errors';
import { messageOf, reasonOf } from '../kit/unavailable';
import { mayHaveSplitPassword, MUST_BE_ENCODED, namesAfterPassword, unencodedUrl } from '../kit/url-passwords';

/** Matches a host name, an encoded socket path or an IPv6 address, with an optional port. */
const HOST = /^(?:[\w.%-]*|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/**
 * Creates the error for settings that the driver has rejected.
 * Omits the driver's message if it could quote a part of a password.
 */
export function rejectedSettings(error: unknown, url: string): LockConfigError {
  if (mayHaveSplitPassword(url)) return unencodedUrl('url');

  const reason = reasonOf(messageOf(error).replaceAll(url, '…'));
  const rejected = (why: string): LockConfigError =>
    new LockConfigError(`The MongoDB driver rejected the URL or the options: ${why}`);
  const advice = `A password ${MUST_BE_ENCODED}`;

  // An env file can cut a URL off at the "#" in its password, which then takes the place of the port.
  const [, hosts = ''] = /\/\/(?:[^/?]*@)?([^/?]*)/.exec(url) ?? [];
  const areHostsValid = hosts.split(',').every((host) => HOST.test(host));
  if (!areHostsValid) return rejected(`the URL has no valid host and port. ${advice}`);

  const isQuoted = (name: string): boolean => reason.toLowerCase().includes(name.toLowerCase());
  if (namesAfterPassword(url).some(isQuoted)) return rejected(`a parameter after the password is invalid. ${advice}`);

  const isUnencoded = /unescaped characters|URI malformed/.test(reason);
  const remedy = isUnencoded ? ' The user and password must be encoded, for example with encodeURIComponent().' : '';
  return rejected(`${reason}.${remedy}`);
}
