import { checkServer } from '../../../../lib/backends/redis/check-server';
import { ConnectionErrors } from '../../../../lib/backends/redis/connection/connection-errors';
import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import {
  isPermanent,
  isReadOnly,
  configAdviceFor,
  unavailable,
} from '../../../../lib/backends/redis/connection/failures';
import { resolveRedisOptions } from '../../../../lib/backends/redis/connection/options';

/** Verbatim errors of servers, proxies and clients, each with whether a retry can help and the advice that nestlock adds. */
const ANSWERS: [from: string, text: string, mayRetry: boolean, advice: RegExp][] = [
  ['Redis 7', "READONLY You can't write against a read only replica.", true, /This is a replica/],
  ['Redis 6.2', "@user_script: 22: -READONLY You can't write against a read only replica.", true, /This is a replica/],
  ['Redis', 'WRONGTYPE Operation against a key holding the wrong kind of value', false, /another "prefix"/],
  ['Redis', 'MOVED 866 127.0.0.1:7002', false, /pass a Cluster client/],
  ['Redis', "CROSSSLOT Keys in request don't hash to the same slot", false, /keys of one lock must share a slot/],
  ['Redis', 'CLUSTERDOWN Hash slot not served', true, /Cluster has lost some of its nodes/],
  ['Redis', 'TRYAGAIN Multiple keys request during rehashing of slot', true, /moving this lock/],
  ['ioredis', 'Too many Cluster redirections. Last error: Error: MOVED 866 127.0.0.1:7002', true, /moving this lock/],
  ['Redis 7.2', "NOPERM User few has no permissions to run the 'set' command", false, /#acl-permissions/],
  [
    'Redis 6.2',
    "@user_script: 1: The user executing the script can't run this command or subcommand",
    false,
    /#acl-permissions/,
  ],
  [
    'Redis 7.2',
    "ERR ACL failure in script: User few has no permissions to run the 'set' command script: 1f, on @user_script:1.",
    false,
    /#acl-permissions/,
  ],
  ['Redis', 'NOAUTH Authentication required.', false, /Check the user and password/],
  ['Redis', 'WRONGPASS invalid username-password pair or user is disabled.', false, /Check the user and password/],
  [
    'Redis',
    'ERR AUTH <password> called without any password configured for the default user.',
    false,
    /Check the user/,
  ],
  [
    'Redis',
    'MISCONF Redis is configured to save RDB snapshots, but it is unable to persist to disk.',
    true,
    /to its disk/,
  ],
  ['Redis', "OOM command not allowed when used memory > 'maxmemory'.", true, /raise "maxmemory"/],
  ['Redis', 'NOREPLICAS Not enough good replicas to write.', true, /min-replicas-to-write.*restore the replicas/],
  ['Redis', 'ERR max number of clients reached', true, /maxclients/],
  ['Redis', 'LOADING Redis is loading the dataset in memory', true, /^$/],
  ['Redis', 'BUSY Redis is busy running a script.', true, /^$/],
  ['Redis', "ERR unknown command 'evalsha', with args beginning with: ", false, /Redis 7 or newer/],
  ['Envoy', "unsupported command 'evalsha'", false, /Redis 7 or newer/],
  ['Redis', 'ERR DB index is out of range', false, /database that exists/],
  ['Redis', 'ERR This instance has cluster support disabled', false, /redisBackend\(\{ url \}\)/],
  ['Redis', 'ERR No such master with that name', false, /name of the primary/],
  [
    'Redis',
    "ERR unknown command 'sentinel', with args beginning with: 'get-master-addr-by-name'",
    false,
    /addresses of sentinels/,
  ],
  ['Node.js', 'self-signed certificate in certificate chain', true, /"ca" in the options "tls"/],
  [
    'Node.js',
    "Hostname/IP does not match certificate's altnames: Host: cache. is not cert's CN",
    true,
    /a name that is in the certificate/,
  ],
  ['Node.js', 'read ECONNRESET', true, /rediss:/],
];

test.each(ANSWERS)('%s: %s', (_, text, mayRetry, advice) => {
  const error = new Error(text);
  expect(isPermanent(error)).toBe(!mayRetry);
  const said = unavailable('x', error)
    .message.slice(`x: ${text.replace(/\.$/, '')}.`.length)
    .trim();
  expect(said).toMatch(advice);
  expect(isReadOnly(error)).toBe(text.includes('READONLY'));
});

test('only what lasts until the options are changed fails the boot', () => {
  const refused = ANSWERS.filter(([, text]) => configAdviceFor(new Error(text)) !== undefined);
  expect(refused.map(([, text]) => text.split(' ', 2).join(' '))).toEqual([
    'NOAUTH Authentication',
    'WRONGPASS invalid',
    'ERR AUTH',
    'ERR DB',
    'ERR This',
    'ERR No',
    'ERR unknown',
  ]);
});

/** Boots with a server that answers INFO with these lines. */
function bootWith(...lines: string[]): Promise<string | undefined> {
  const client = { status: 'ready', info: async () => lines.join('\r\n'), on: () => 0, removeListener: () => 0 };
  const redis = client as unknown as OwnRedisClient;
  return checkServer(redis, resolveRedisOptions('redis://localhost'), new ConnectionErrors(redis, {}));
}

test.each([
  ['Redis 7', 'redis_version:7.0.15', 'redis_mode:sentinel'],
  ['Valkey 8.1', 'redis_version:7.2.4', 'server_name:valkey', 'valkey_version:8.1.0', 'server_mode:sentinel'],
])('a sentinel of %s is refused at boot', async (_, ...lines) => {
  await expect(bootWith(...lines)).rejects.toThrow('This server is a sentinel');
  await expect(bootWith(...lines.map((line) => line.replace('sentinel', 'standalone')))).resolves.toBeUndefined();
});
