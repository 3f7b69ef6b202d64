import { homedir } from 'node:os';
import { timeoutDetails } from '../../lib/backends/kit/unavailable';
import { unavailable } from '../../lib/backends/redis/connection/failures';
import { redisUrl } from '../../lib/backends/redis/connection/url';
import { tableExample } from '../../lib/backends/sql/database/names';
import {
  notConnected,
  unavailable as zooKeeperUnavailable,
  ZooKeeperError,
} from '../../lib/backends/zookeeper/failures';
import { readArguments } from '../../lib/cli/arguments';

const ANSWERS: readonly [string, RegExp][] = [
  ['self-signed certificate in certificate chain', /NODE_EXTRA_CA_CERTS/],
  ["Hostname/IP does not match certificate's altnames: Host: cache.", /a name that is in the certificate/],
  ['error:0A00010B:SSL routines:ssl3_get_record:wrong version number', /check the URL/],
  ['no pg_hba.conf entry for host "::1", user "me", database "app", no encryption', /"sslmode=require"/],
  ['MOVED 866 127.0.0.1:7002', /in the CLI, run the command again/],
  ["ERR unknown command 'sentinel', with args beginning with: 'get-master-addr-by-name'", /"sentinel="/],
  ['ERR No such master with that name', /"sentinel=" in the URL/],
];

test.each(ANSWERS)('the advice for %p has a remedy for the CLI', (text, remedy) => {
  const { message } = unavailable('x', new Error(text));
  expect(message.slice(`x: ${text}`.length)).toMatch(remedy);
});

test.each<[string, string, string]>([
  ['a timeout', timeoutDetails(2_000, 'db:5432'), 'raise "commandTimeout" (in the CLI, try again)'],
  ['an ambiguous table', tableExample('schema', 'locks'), '(in the CLI, --table "<schema>.locks")'],
  [
    'a missing chroot',
    zooKeeperUnavailable('x', new ZooKeeperError(-101, 'create', '/app')).message,
    'the path (chroot) after the addresses exists',
  ],
  [
    'an address without a scheme',
    notConnected('127.0.0.1:6379', 2_000, undefined).message,
    'In the CLI, another store needs its scheme, as in "redis://127.0.0.1:6379".',
  ],
])('the advice for %s has a remedy for the CLI', (_, message, remedy) => {
  expect(message).toContain(remedy);
});

test('the advice for several Redis hosts has remedies for the CLI', () => {
  expect(() => redisUrl('url', 'redis://a,b')).toThrow(/\?sentinel=mymaster.*in the CLI, the URL of one node/);
});

test.each<[string[], string]>([
  [['run', 'k', '--wait-timeout', '5s', '--', 'true'], 'Unknown option --wait-timeout. Did you mean --wait?'],
  [['run', 'k', '--nonblock', '--', 'true'], 'Did you mean --skip?'],
  [['free', 'k', '--force'], 'Unknown option --force. Known: --wait, '],
  [['run', 'k', '—wait', '5s', '--', 'true'], 'Expected two hyphens, as in "--wait", got "—wait" with a dash.'],
  [['run', 'k', '–', 'true'], 'got "–" with a dash'],
  [
    ['run', 'k', '--permits', 'three', '--', 'true'],
    'Expected "--permits" to be an integer from 1 to 1000000, not a string, got "three"',
  ],
  [['run', 'k', '--permits', '', '--', 'true'], 'got "". Is an environment variable unset?'],
  [['list', '--url', 'postgres:/db/app'], 'a URL such as "postgres://localhost/app", got "postgres:/…"'],
  [['run', 'k', '--nowait', '--', 'true'], 'Did you mean --skip?'],
  [['run', 'k', '--no-shared', '--', 'true'], 'Unknown option --no-shared. Known:'],
  [['run', 'k', '-skip', '--', 'true'], 'Unknown option -skip. Did you mean --skip?'],
  [['list', '--url:redis://me:s3cret@db'], 'Unknown option --url. '],
  [['run', 'k', '-c', 'echo', 'a'], 'Expected one word after -c, got "echo" and "a". Put them in quotes.'],
  [['run', 'k', '--ttl', '10', 'm', '--', 'true'], 'Expected one word after --ttl, got "10" and "m"'],
  [['run', 'k', '--skip', '5s', '--', 'true'], 'Expected no value after --skip, got "5s".'],
  [['run', '--once', 'report', '--', 'true'], 'Expected --once 1h or the like, got "report".'],
  [['run', 'k', '--wait', '-1', '--', 'true'], 'Expected --wait 10m or the like, got "-1".'],
  [['run', 'k', '--ttl', '300', '--', 'true'], 'Write "300ms" for milliseconds, or "300s" for seconds.'],
  [['run', 'k', '--once', '1M', '--', 'true'], 'Write "1m" for minutes, or "30d" for months.'],
  [['list', '--wait', '5s'], 'Expected --wait only with run, got it with list. Remove the option.'],
  [['free', 'k', '--shared'], 'Expected --shared only with run, got it with free.'],
  [['forget', 'k', '--once', '1h'], 'Expected --once only with run, got it with forget.'],
  [['run', 'k', '--permits', '--', 'true'], 'Expected --permits 3 or the like, got no value.'],
  [
    ['run', 'k', '--skip=true', '--', 'true'],
    'Expected --skip without a value, got "true". Write --skip, or leave it out.',
  ],
  [['run', 'k', '--', '--skip', 'true'], 'Expected options before "--", got --skip after it.'],
  [['run', 'k', '--', '--url:redis://app:secret@db'], 'Expected options before "--", got --url after it.'],
  [['list', '--url', 'redis: //me:s3cret@db'], 'a URL such as "redis://localhost:6379", got "redis: //…".'],
  [['list', '--url', '//me:s3cret@db'], 'a URL such as "redis://localhost:6379", got "…".'],
  [['list', '--url', '$REDIS_URL'], 'got "$REDIS_URL". Is an environment variable unset?'],
  [['free', 'k', 'redis://me:s3cret@db'], 'Expected nothing after the key of free, got "redis://…".'],
  [['list', 'mongodb+srv://me:s3cret@db/app'], 'got a URL. Write --url before it.'],
  [['list', '--url', 'undefined'], 'got "undefined". Is an environment variable unset?'],
  [['list', '--url', 'sqlite:~/none/locks.db'], `There is no file ${homedir()}/none/locks.db.`],
])('%j is refused, with the cure', (args, message) => {
  expect(() => readArguments(args, { NESTLOCK_URL: 'locks.db' })).toThrow(message);
});

test.each([
  [['run', 'k', '--', '--', 'true'], { command: { words: ['true'] } }],
  [['run', 'k', '--wait', '0', '--', 'true'], { wait: 0 }],
  [['free', 'k', '--quiet'], { name: 'free' }],
  [['list', '--json', '--prefix', 'shop:'], { name: 'list', json: true, prefix: 'shop:' }],
])('%j is understood', (args, order) => {
  expect(readArguments(args, { NESTLOCK_URL: 'zk1:2181' })).toMatchObject(order);
});

test('quotes in the prefix are kept', () => {
  const order = readArguments(['list'], { NESTLOCK_URL: 'zk1:2181', NESTLOCK_PREFIX: '"shop:"' });
  expect(order).toMatchObject({ prefix: '"shop:"' });
});

test('"nestlock help" is what "nestlock --help" is', () => {
  expect(readArguments(['help'], {})).toBe('help');
  expect(readArguments(['help', 'run'], {})).toBe('help');
});
