// With the option `transactions`, nestlock sees neither the statements nor the commit. So after a critical section, it
// asks the ORM whether the transaction has ended, and then the backend, which may have to ask the database.
import { types } from 'node:util';
import { LockTransactionError } from '../errors';
import type { LockEngine } from '../lock-engine';
import { manualPage } from '../runtime/manual';
import { bindContext } from '../runtime/saved-context';
import { isObject } from './clients';
import { hasEnded, isActiveInTypeOrm, reportsItsEnd, rootOf } from './transaction-id';

/** The application's transaction in which a critical section runs. */
export interface SectionTransaction {
  readonly tx: unknown;
  /** Whether the application has begun the transaction, and so can end it without waiting for the critical section. */
  readonly isForeign: boolean;
}

/** How many properties of a result are searched for a stream. A larger result is a collection of data. */
const MAX_PROPERTIES = 100;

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
      'Some or all of its writes may have been committed, so check them before you retry. Await all locked calls ' +
      'before the transaction ends. For other causes, such as a deadlock in MySQL, ' +
      `see ${manualPage('guide/transactions.md#when-a-transaction-ends-too-early')}.`,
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

/** Checks whether the result or one of its first properties is a stream or a cursor of pg. Runs no getter. */
function containsStream(result: unknown): boolean {
  if (isStream(result)) return true;

  const isRecord = isInspectable(result) && !Array.isArray(result) && !ArrayBuffer.isView(result);
  if (!isRecord) return false;

  const names = Object.keys(result).slice(0, MAX_PROPERTIES);
  return names.some((name) => isStream(Object.getOwnPropertyDescriptor(result, name)?.value));
}

function isStream(value: unknown): boolean {
  if (!isInspectable(value)) return false;

  const isCursor = 'submit' in value && 'read' in value;
  return isCursor || Symbol.asyncIterator in value;
}

/** Checks for an object that can be inspected without running the traps of a proxy. */
function isInspectable(value: unknown): value is object {
  return isObject(value) && !types.isProxy(value);
}
