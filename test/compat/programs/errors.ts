// Compatibility checks for user code that logs nestlock's errors as JSON, copies them or extends them.
import {
  LockConfigError,
  LockConflictError,
  LockKeyError,
  LockLostError,
  LockNotReadyError,
  LockReentryError,
  LockShutdownError,
  LockTimeoutError,
  LockTransactionError,
  LockUnavailableError,
} from 'nestlock';
import type { Questions } from '../program';

class SeatTakenError extends LockTimeoutError {}

const errors = [
  new LockTimeoutError('seat', { waited: 5 }),
  new LockTimeoutError('seat', { waited: 5, status: 409 }),
  new LockUnavailableError('down', { key: 'seat', cause: new Error('refused') }),
  new LockConflictError('seat', { attempts: 3 }),
  new LockTransactionError('failed', { outcome: 'unknown' }),
  new LockReentryError('seat', 'again'),
  new LockKeyError('bad'),
  new LockConfigError('bad'),
  new LockNotReadyError('early'),
  new LockShutdownError('seat'),
  new LockLostError('seat', { reason: 'expired', result: 7 }),
];

export const questions: Questions = {
  'fields for HTTP': () =>
    errors.map((error) => ({ code: error.code, ...('status' in error && { status: error.status }) })),
  name: () => errors.map(({ name }) => name),
  'name in JSON': () => errors.map((error) => (JSON.parse(JSON.stringify(error)) as Error).name),
  'code in JSON': () => errors.map((error) => (JSON.parse(JSON.stringify(error)) as { code: string }).code),
  'result of the work in a copy': () => ({ ...(errors.at(-1) as LockLostError) }).result,
  'name of a subclass': () => new SeatTakenError('seat', { waited: 1 }).name,
  'first word of a subclass': () => String(new SeatTakenError('seat', { waited: 1 })).split(':')[0],
};
