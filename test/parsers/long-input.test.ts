// Finds parsers whose time grows faster than their input. No test in this file connects to a server.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import jsTokens from 'js-tokens';
import { takeParameters } from '../../lib/backends/kit/connection-url';
import { takeTls } from '../../lib/backends/kit/url-tls';
import { mongoBackend } from '../../lib/backends/mongodb';
import { rejectedSettings } from '../../lib/backends/mongodb/rejected-settings';
import { redisBackend } from '../../lib/backends/redis';
import { mysqlBackend } from '../../lib/backends/sql/mysql';
import { postgresBackend } from '../../lib/backends/sql/postgres';
import { fileOf } from '../../lib/backends/sqlite/sqlite.backend';
import { resolveZooKeeperOptions } from '../../lib/backends/zookeeper/options';
import { readArguments } from '../../lib/cli/arguments';
import { show } from '../../lib/core/input/checks';
import { duration } from '../../lib/core/input/duration';
import { checkKeys, rejectFailedInterpolation } from '../../lib/core/input/key';
import { readTicket } from '../../lib/core/input/ticket';
import { compileKey } from '../../lib/nest/keys/method-key';
import { nonEmpty } from '../support/non-empty';
import { fc } from '../support/properties';
import { expectNoPassword, hideWarnings, rejectionOf } from './support';

hideWarnings();

/** A string of any length, whose middle part is repeated. */
type Shape = readonly [start: string, repeated: string, end: string];

const LENGTHS = [4_000, 20_000, 100_000, 500_000];

/** From one length to the next, a linear time grows 5-fold, and a quadratic time 25-fold. */
const SUSPICIOUS_GROWTH = 10;

/** A parser that needs less time for the first length is not examined further, in ms. */
const NEGLIGIBLE_MS = 0.2;

/** For the last length, a linear parser needs milliseconds, and a quadratic parser ten seconds to several minutes. */
const MAX_CPU_MS = 2_000;

function cpuMsSince(before: NodeJS.CpuUsage): number {
  return process.threadCpuUsage(before).user / 1_000;
}

/**
 * Parses ever longer strings for as long as the time grows suspiciously. Only the CPU time can fail the test, so a busy
 * machine cannot.
 */
function expectLinear(parse: (text: string) => unknown, shape: Shape): void {
  const [start, repeated, end] = shape;
  let suspiciousMs = NEGLIGIBLE_MS;

  for (const length of LENGTHS) {
    const text = start + repeated.repeat(length / repeated.length) + end;
    const cpuBefore = process.threadCpuUsage();
    const before = performance.now();
    parse(text);
    const ms = performance.now() - before;
    if (ms < suspiciousMs) return;

    const cpuMs = cpuMsSince(cpuBefore);
    if (cpuMs > MAX_CPU_MS) throw new Error(`${JSON.stringify(shape)} took ${cpuMs} ms at ${length} characters.`);
    suspiciousMs = ms * SUSPICIOUS_GROWTH;
  }
}

describe('a regular expression takes linear time', () => {
  const LIB = join(__dirname, '../../lib');

  /** The expressions that may take longer, because no user, client or store supplies their input. */
  const EXEMPT = [
    // nestlock's own SQL and Lua
    /\s+-- .*/g,
    /\s-- .*$/,
    /\n\s*\)/g,
    /\s*-- .*/g,
    // the kernel's list of mounts
    /kubernetes\.io~empty-dir\S* (\/\S+)/g,
  ].map(String);

  /** Returns the expressions that a module, or one that it imports, creates with `new RegExp` while it is loaded. */
  function constructedBy(path: string): RegExp[] {
    const original = globalThis.RegExp;
    const found: RegExp[] = [];
    globalThis.RegExp = new Proxy(original, {
      construct(target, [pattern, flags]: [string, string?]): RegExp {
        const expression = new target(pattern, flags);
        found.push(expression);
        return expression;
      },
    });
    try {
      jest.isolateModules(() => jest.requireActual(path));
    } finally {
      globalThis.RegExp = original;
    }
    return found;
  }

  function expressionsIn(path: string): RegExp[] {
    const source = readFileSync(path, 'utf8');
    const tokens = [...jsTokens(source)].filter(({ type }) => type === 'RegularExpressionLiteral');
    const literals = tokens.map(({ value }) => {
      const end = value.lastIndexOf('/');
      return new RegExp(value.slice(1, end), value.slice(end + 1));
    });
    return source.includes('new RegExp') ? [...literals, ...constructedBy(path)] : literals;
  }

  /** Generates strings that nearly match. Replaces the syntax that fast-check does not support. */
  function samplesOf({ source }: RegExp): fc.Arbitrary<string> {
    const plain = source.replace(/\\p\{\w+\}/g, 'a').replace(/\\.|\[(?:\\.|[^\\\]])*\]|\(\?<?[=!]|[$^]/g, (token) => {
      if (token.startsWith('(?')) return '(?:';
      return /^(\\[b1-9]|[$^])$/.test(token) ? 'a{0}' : token;
    });
    return fc.stringMatching(new RegExp(`^(?:${plain})$`), { size: 'xsmall' });
  }

  /** Repeats each short part of the sample. Ends the string there, because a failing match backtracks the most. */
  function* shapesOf(sample: string): Generator<Shape> {
    for (let from = 0; from < sample.length; from++) {
      for (let to = from + 1; to <= Math.min(from + 12, sample.length); to++) {
        yield [sample.slice(0, from), sample.slice(from, to), '\0\n\0'];
      }
    }
  }

  const isTested = (expression: RegExp): boolean =>
    /[*+{]/.test(expression.source) && !EXEMPT.includes(String(expression));

  const files = globSync('**/*.ts', { cwd: LIB }).sort();
  const all = files.map((file) => [file, expressionsIn(join(LIB, file))] as const);
  const tested = all.filter(([, expressions]) => expressions.some(isTested));

  it.each(nonEmpty(tested, 'a regular expression'))('in %s', async (_file, expressions) => {
    for (const expression of expressions.filter(isTested)) {
      const parse = (text: string): string => text.replace(expression, '');
      const property = fc.property(fc.constant(expression), samplesOf(expression), (_, sample) => {
        for (const shape of shapesOf(sample)) expectLinear(parse, shape);
      });
      await fc.assert(property, { numRuns: 40, endOnFailure: true });
    }
  });

  it('unless it is exempt, and still in use', () => {
    const found = all.flatMap(([, expressions]) => expressions.map(String));
    expect(found).toEqual(expect.arrayContaining(EXEMPT));
  });
});

describe('a long, repetitive string takes linear time', () => {
  const method = (id: unknown): unknown => id;
  const compile = (template: string) => compileKey(template, { method, target: {}, property: 'pay' }, 'Orders.pay');
  const urlStarts = (scheme: string): string[] => ['', `${scheme}://`, `${scheme}://host/0?`];

  const PARSERS: readonly [name: string, parse: (text: string) => unknown, starts: readonly string[]][] = [
    ['a ticket', readTicket, ['', 'A']],
    ['a duration', (text) => duration(0)('ttl', text), ['', '1']],
    ['a key', (text) => rejectFailedInterpolation(checkKeys(text)), ['']],
    ['a key template', compile, ['', 'order:{']],
    ['an argument of the CLI', (text) => readArguments(['run', text, '--', 'true'], {}), ['', '--ttl=', '--permits=']],
    ['a Redis URL', redisBackend, urlStarts('redis')],
    ['a PostgreSQL URL', postgresBackend, urlStarts('postgres')],
    ['a MySQL URL', mysqlBackend, urlStarts('mysql')],
    ['a MongoDB URL', mongoBackend, urlStarts('mongodb')],
    ['a URL that MongoDB rejects', (url) => rejectedSettings(new Error('Invalid'), url), urlStarts('mongodb')],
    ['a ZooKeeper address', (text) => resolveZooKeeperOptions(text), urlStarts('zk')],
    ['an SQLite path', (text) => fileOf('path', text), ['', 'file:/']],
  ];
  const PARTS = [...'a1 :/@?&=#{<+_.,"', 'passw', '?auth=', '1s'];

  it.each(PARSERS)('as %s', async (_, parse, starts) => {
    const repeated = fc.string({ unit: fc.constantFrom(...PARTS), minLength: 1, maxLength: 2 });
    const shapes: fc.Arbitrary<Shape> = fc.tuple(fc.constantFrom(...starts), repeated, fc.constantFrom('', 'a', '!'));
    const examples = starts.flatMap((start) => PARTS.map((part): [Shape] => [[start, part, 'a']]));

    const property = fc.property(shapes, (shape) => expectLinear((text) => rejectionOf(() => parse(text)), shape));
    await fc.assert(property, { examples, numRuns: examples.length + 30, endOnFailure: true });
  });

  // In a shorter list, the time to decode the parameters hides the growth.
  it.each([takeParameters, takeTls].map((take) => [take.name, take] as const))('as parameters for %s', (_, take) => {
    const before = process.threadCpuUsage();
    take(`redis://host?${'tls=0&a&'.repeat(75_000)}`);
    expect(cpuMsSince(before)).toBeLessThan(MAX_CPU_MS);
  });
});

describe('a message about a long value', () => {
  const password = 'Zq7x'.repeat(2_000);
  const long = 'a'.repeat(10_000);

  it.each([
    ['a URL', `postgres://app:${password}@db/app`],
    ['a URL without a scheme', `app:${password}@db/app`],
    ['a connection string', `${password};Password=${password}`],
    ['a command line', `${password} -p`],
  ])('omits the password in %s', (_, text) => {
    expectNoPassword(rejectionOf(() => readTicket(text)));
    expectNoPassword(show(Symbol(text)));
  });

  it.each<[string, unknown]>([
    ['a string', long],
    ['a symbol', Symbol(long)],
    ['a bigint', 10n ** 1_000n],
    ['a function', Object.defineProperty(() => undefined, 'name', { value: long })],
    ['an array', [long]],
    ['a Buffer', Buffer.from(long)],
    ['an error', new Error(long)],
    ['parsed JSON that names a constructor', { constructor: { name: long } }],
  ])('is short for %s', (_, value) => {
    expect(show(value).length).toBeLessThan(100);
  });
});
