// No test in this file connects to a server, or starts a command.
import { readArguments } from '../../lib/cli/arguments';
import { OPTIONS } from '../../lib/cli/usage';
import { LockConfigError } from '../../lib/core/errors';
import { fc } from '../support/properties';
import { anyText, expectNoPassword, expectOnly, hideWarnings, passwords, rejectionOf, textOf } from './support';

hideWarnings();

const read = (args: readonly string[]) => readArguments(args, { NESTLOCK_URL: 'redis://localhost' });

const optionNames = Object.keys(OPTIONS).map((name) => `--${name}`);
const words = fc.oneof(
  fc.constantFrom(...optionNames),
  fc.constantFrom('run', 'list', 'free', '--', '-c', '-qc', '-', '', '5s', '3', 'key'),
  textOf([...'-=qc1 –', '--wait', '--skip']),
  anyText,
);

it('the command keeps all its arguments, even those that look like options of the CLI', async () => {
  await fc.assert(
    fc.property(fc.array(words), (args) => {
      expect(read(['run', 'key', '--', 'node', ...args])).toMatchObject({
        key: 'key',
        wait: Infinity,
        command: { words: ['node', ...args], isScript: false },
      });
    }),
  );
});

it('any key can follow "--"', async () => {
  const keys = words.filter((key) => key !== '');
  await fc.assert(
    fc.property(keys, (key) => {
      expect(read(['free', '--', key])).toMatchObject({ name: 'free', key });
      expect(read(['run', '--', key, '--', 'node'])).toMatchObject({ key, command: { words: ['node'] } });
    }),
  );
});

it('the order and spelling of the options do not matter', async () => {
  const orders = fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 });
  await fc.assert(
    fc.property(orders, fc.integer({ min: 1, max: 999 }), anyText, fc.boolean(), (order, seconds, text, isInline) => {
      const prefix = `app${text}`;
      const groups = [['key'], ['--quiet'], ['--wait', `${seconds}s`], ['--ttl', '1m 30s'], ['--prefix', prefix]];
      const args = order.flatMap((i) => (isInline ? groups[i]!.join('=') : groups[i]!));

      const expected = { key: 'key', quiet: true, wait: seconds * 1_000, ttl: 90_000, prefix };
      expect(read(['run', ...args, '--', 'node'])).toMatchObject(expected);
    }),
  );
});

it('any arguments are accepted, or rejected with LockConfigError', async () => {
  const starts = fc.constantFrom<string[]>([], ['run', 'key'], ['list']);
  await fc.assert(
    fc.property(starts, fc.array(words, { maxLength: 5 }), (start, args) => {
      expectOnly(LockConfigError, () => read([...start, ...args]));
    }),
  );
});

it('no error shows the password of a URL, wherever the URL is written', async () => {
  const templates = fc.constantFrom(
    ...['redis', 'postgres', 'mysql', 'mongodb', 'zk'].map((scheme) => `${scheme}://app:PASSWORD@db/0`),
    'app:PASSWORD@db',
    'zk1:2181?auth=app:PASSWORD',
  );
  const urls = fc.tuple(templates, passwords).map(([url, password]) => url.replace('PASSWORD', () => password));
  const spellings = fc.constantFrom(
    '',
    '--url=',
    '--url ',
    '--url:',
    '–url=',
    '—url=',
    '--uri=',
    '-u',
    'NESTLOCK_URL=',
    '--ttl=',
  );
  const lines = fc.constantFrom('run key -- node', 'run node', 'run key node', 'list --url', 'free key', 'run --wait');

  await fc.assert(
    fc.property(lines, fc.nat(4), spellings, urls, (line, position, spelling, url) => {
      const args = line.split(' ');
      args.splice(position, 0, spelling + url);
      expectNoPassword(rejectionOf(() => read(args)));
    }),
  );
});
