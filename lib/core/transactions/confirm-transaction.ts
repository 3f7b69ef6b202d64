// With the option `transactions`, nestlock sees neither the statements nor the commit. So after a critical section, it
// asks the ORM whether the transaction has ended, and then the backend, which may have to ask the database.
import { LockTransactionError } from '../errors';
import type { LockEngine } from '../lock-engine';
import { bindContext } from '../runtime/saved-context';
import { isObject } from './clients';
import { hasEnded, isActiveInTypeOrm, reportsItsEnd, rootOf } from './transaction-id';

/** The application's transaction in which a critical section runs. */
export interface SectionTransaction {
  readonly tx: unknown;
  /** Whether the application has begun the transaction, and so can end it without waiting for the critical section. */
  readonly isForeign: boolean;
}

/** The latest question to the backend about each transaction. */
const questions = new WeakMap<object, Promise<unknown>>();

/** Returns the `Grant.confirm` of a lock that the transaction has just acquired. */
export function confirmerOf(
  engine: LockEngine,
  { tx, isForeign }: SectionTransaction,
  { key, fence }: { readonly key: string; readonly fence: bigint },
): (result?: unknown) => Promise<void> {
  const root = rootOf(tx);
  const wasActive = isActiveInTypeOrm(root);
  const mayHaveOutlived = isForeign && !reportsItsEnd(root);

  const askBackend = (): Promise<boolean | undefined> =>
    engine.request(
      key,
      (backend, storeKey) => backend.hasEndedWithin?.(tx, { key: storeKey, fence, mayHaveOutlived }),
      true,
    );

  // Some clients find their transaction in the async context, and a reentrant call may run in another transaction.
  return bindContext(async (result?: unknown) => {
    const isInactive = wasActive && !isActiveInTypeOrm(root);
    if (isInactive || hasEnded(root)) throw endedEarly(key);

    // A statement would wait for the end of the stream, which the caller can read only after this call.
    if (isForeign && containsStream(result)) return;

    const isLost = await askSerially(root, askBackend);
    if (isLost) throw endedEarly(key);
  });
}

export function endedEarly(key: string): LockTransactionError {
  return new LockTransactionError(
    'The transaction ended while the critical section was still running in it, which released the lock. ' +
      'Later writes may have been committed without the lock. Await all locked calls before the transaction ends. ' +
      'In MySQL, a deadlock or a DDL statement also ends the transaction, even if your code catches the error.',
    { key, outcome: 'unknown' },
  );
}

/** Asks one question at a time about a transaction, because `pg` deprecates overlapping statements. */
function askSerially<T>(transaction: unknown, ask: () => Promise<T>): Promise<T> {
  if (!isObject(transaction)) return ask();

  const previous = questions.get(transaction) ?? Promise.resolve();
  const answer = previous.then(ask, ask);
  questions.set(transaction, answer);
  return answer;
}

/** Checks whether the result or one of its properties is a stream or a cursor of pg. Runs no getter. */
function containsStream(result: unknown): boolean {
  const isRecord = isObject(result) && !Array.isArray(result) && !ArrayBuffer.isView(result);
  if (!isRecord) return false;

  const properties = Object.values(Object.getOwnPropertyDescriptors(result));
  return isStream(result) || properties.some(({ value }) => isStream(value));
}

function isStream(value: unknown): boolean {
  return isObject(value) && (Symbol.asyncIterator in value || ('submit' in value && 'read' in value));
}
