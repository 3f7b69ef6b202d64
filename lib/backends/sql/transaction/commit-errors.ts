// The errors of a critical section that has returned, but whose transaction was not committed as a whole.
import { LockTransactionError } from '../../../core/errors';
import { messageOf } from '../../kit/unavailable';

export function unknownOutcome(cause: unknown): LockTransactionError {
  return new LockTransactionError(
    `The connection was lost during COMMIT (${messageOf(cause)}), ` +
      "so the critical section's writes may or may not have been committed. Check them before you run it again.",
    { outcome: 'unknown', cause },
  );
}

export function stillRunning(ms: number): LockTransactionError {
  return new LockTransactionError(
    `The critical section's writes were rolled back, because its statements were still running ${ms} ms after ` +
      'it had returned. Await all statements, end all nested transactions, and close all cursors and streams.',
    { outcome: 'rolledBack' },
  );
}

export function hiddenFailure(database: string): LockTransactionError {
  return new LockTransactionError(
    `${database} rolled back the critical section's writes, because a statement failed and its error was caught. ` +
      'Await all statements, and rethrow such errors or use a savepoint.',
    { outcome: 'rolledBack' },
  );
}

export function endedBySection(database: string): LockTransactionError {
  return new LockTransactionError(
    'The transaction of the lock ended before its critical section ' +
      '(by COMMIT or ROLLBACK; in MySQL also by a DDL statement or a deadlock), ' +
      `so ${database} committed or rolled back too early, and later statements ran without the lock.`,
    { outcome: 'unknown' },
  );
}
