import { transformFileSync } from '@swc/core';
import { manualPage } from '../../lib/core/runtime/manual';
import { visible } from '../../lib/core/runtime/visible';
import * as copies from '../../lib/core/runtime/copies';
import type * as errors from '../../lib/core/errors';
import {
  LockConfigError,
  LockConflictError,
  LockError,
  LockKeyError,
  LockLostError,
  LockNotReadyError,
  LockReentryError,
  LockShutdownError,
  LockTimeoutError,
  LockUnavailableError,
} from '../../lib/core/errors';

const cause = new Error('the cause');

const tree: [LockError, string, string, Record<string, unknown>][] = [
  [new LockTimeoutError('k', { waited: 5 }), 'LockTimeoutError', 'LOCK_TIMEOUT', { waited: 5, status: 423, statusCode: 423, expose: false }], // prettier-ignore
  [new LockUnavailableError('down', { key: 'k', cause }), 'LockUnavailableError', 'LOCK_UNAVAILABLE', { status: 503, statusCode: 503, expose: false, cause }], // prettier-ignore
  [new LockLostError('k', { reason: 'expired', cause, result: 3 }), 'LockLostError', 'LOCK_LOST', { reason: 'expired', result: 3, cause }], // prettier-ignore
  [new LockConflictError('k', { attempts: 5 }), 'LockConflictError', 'LOCK_CONFLICT', { attempts: 5, status: 409, statusCode: 409, expose: false }], // prettier-ignore
  [new LockReentryError('k', 'again'), 'LockReentryError', 'LOCK_REENTRY', {}],
  [new LockKeyError('bad', { key: 'k' }), 'LockKeyError', 'LOCK_KEY', {}],
  [new LockConfigError('bad', { key: 'k' }), 'LockConfigError', 'LOCK_CONFIG', {}],
  [new LockNotReadyError('not yet', { key: 'k' }), 'LockNotReadyError', 'LOCK_NOT_READY', {}],
  [new LockShutdownError('k'), 'LockNotReadyError', 'LOCK_NOT_READY', { status: 503, statusCode: 503, expose: false }],
];

const rows = tree.map(([error, name, code, details]) => ({ type: error.constructor.name, error, name, code, details }));

test.each(rows)('$type is a LockError with name, code, key and its details', ({ error, name, code, details }) => {
  expect(error).toBeInstanceOf(LockError);
  expect(error).toBeInstanceOf(Error);
  expect(error).toMatchObject({ name, code, key: 'k', ...details });
  expect(String(error)).toMatch(new RegExp(`^${name}: `));
});

test('an error about a key has it as a property, not in its message or stack, which some frameworks send to clients', () => {
  for (const [error, name] of tree) {
    if (/Timeout|Lost|Conflict|Reentry/.test(name)) expect(error.key).toBe('k');
    expect(`${error.message} ${error.stack}`).not.toMatch(/"k"/);
  }
});

test('only errors with an HTTP answer of their own have a status', () => {
  const with_ = tree.filter(([error]) => 'status' in error).map(([error]) => error.constructor.name);
  expect(with_).toEqual(['LockTimeoutError', 'LockUnavailableError', 'LockConflictError', 'LockShutdownError']);
});

test('cause, key and result are absent unless given', () => {
  const error = new LockUnavailableError('down');
  expect('cause' in error).toBe(false);
  expect('key' in error).toBe(false);
  expect('result' in new LockLostError('k', { reason: 'stolen' })).toBe(false);
});

test('copies and JSON of an error contain its name, code and key', () => {
  for (const [error, name, code] of tree) {
    expect({ ...error }).toMatchObject({ name, code, key: 'k' });
    expect(JSON.parse(JSON.stringify(error))).toMatchObject({ name, code, key: 'k' });
  }
});

test('a subclass has its own name', () => {
  class SeatTakenError extends LockTimeoutError {}
  const error = new SeatTakenError('k', { waited: 0 });
  expect([error.name, String(error)]).toEqual(['SeatTakenError', `SeatTakenError: ${error.message}`]);
});

const cycle: Record<string, unknown> = { id: 7 };
cycle['self'] = cycle;

test.each([
  ['an object', { id: 7 }, { id: 7 }],
  ['a BigInt', { id: 7n }, { id: '7' }],
  ['a cycle', cycle, undefined],
  ['a function', () => 7, undefined],
])('copies of LockLostError contain the result, and its JSON does if it can: %s', (_, result, logged) => {
  const error = new LockLostError('k', { reason: 'stolen', result });
  expect({ ...error }.result).toBe(result);
  const json = JSON.parse(JSON.stringify({ error })) as object;
  expect(json).toEqual({
    error: { name: 'LockLostError', code: 'LOCK_LOST', key: 'k', reason: 'stolen', ...(logged && { result: logged }) },
  });
});

test('LockShutdownError is a LockNotReadyError, and says that the service is shutting down', () => {
  expect(new LockShutdownError()).toBeInstanceOf(LockNotReadyError);
  expect(new LockShutdownError().message).toMatch(/shutting down/);
});

test.each(['expired', 'stolen', 'session', 'maxHold', 'shutdown', 'released'] as const)(
  'the message of LockLostError explains the reason "%s"',
  (reason) => {
    expect(new LockLostError('k', { reason }).message).toMatch(/^The lock is no longer held: .{20,}\.$/);
  },
);

test('the message of LockTimeoutError says how long the call waited, or that it did not wait', () => {
  expect(new LockTimeoutError('k', { waited: 1_234.5 }).message).toMatch(/after 1235 ms/);
  expect(new LockTimeoutError('k', { waited: 0 }).message).toMatch(/is held by another caller: the call did not wait/);
});

test('errors keep their names in minified code', () => {
  const file = require.resolve('../../lib/core/errors');
  const { code } = transformFileSync(file, {
    jsc: { target: 'es2022', parser: { syntax: 'typescript' }, minify: { mangle: { toplevel: true }, compress: true } },
    module: { type: 'commonjs' },
    minify: true,
  });
  expect(code).not.toMatch(/class LockTimeoutError/);
  const minified = {} as typeof errors;
  new Function('exports', 'require', code)(minified, () => ({ ...copies, manualPage, visible }));
  const error = new minified.LockTimeoutError('k', { waited: 0 });
  expect([error.name, String(error)]).toEqual(['LockTimeoutError', `LockTimeoutError: ${error.message}`]);
  expect(error.stack).toMatch(/^LockTimeoutError: /);
  expect(new minified.LockShutdownError('k').name).toBe('LockNotReadyError');
});

test('instanceof recognises errors of another copy of nestlock in the process', () => {
  jest.isolateModules(() => {
    const copy = jest.requireActual<typeof errors>('../../lib/core/errors');
    class Own extends copy.LockTimeoutError {}
    expect(copy.LockError).not.toBe(LockError);
    for (const [error, name] of tree) {
      expect(error).toBeInstanceOf(copy.LockError);
      expect(error).toBeInstanceOf(copy[name as 'LockKeyError']);
      expect(error).not.toBeInstanceOf(copy.LockTransactionError);
      expect(error).not.toBeInstanceOf(Own);
    }
    expect(new Own('k', { waited: 0 })).toBeInstanceOf(Own);
    expect(new Own('k', { waited: 0 })).toBeInstanceOf(LockTimeoutError);
    expect(new LockNotReadyError('not yet')).not.toBeInstanceOf(copy.LockShutdownError);
  });
});
