import { LockTransactionError } from '../errors';
import type { LockEngine } from '../lock-engine';
import { bindContext } from '../runtime/saved-context';
import { hasEnded, reportsItsEnd, rootOf } from './transaction-id';

/** The application's transaction in which a critical section runs. */
export interface SectionTransaction {
  readonly tx: unknown;
  /** Whether the application has begun the transaction, and so can end it without waiting for the critical section. */
  readonly isForeign: boolean;
}

const ENDED_EARLY =
  'The transaction ended while the critical section was still running in it, which released the lock. ' +
  'Later writes may have been committed without the lock. Await all locked calls before the transaction ends, ' +
  'and rethrow database errors: in MySQL, a deadlock rolls back the transaction.';

const UNCONFIRMED =
  'The transaction could not be used after the critical section, so it may have ended and released the lock earlier: ' +
  'see the cause. Await all locked calls before the transaction ends.';

/** Returns the `Grant.confirm` of a lock that the transaction has just acquired. */
export function confirmerOf(
  engine: LockEngine,
  { tx, isForeign }: SectionTransaction,
  { key, fence }: { readonly key: string; readonly fence: bigint },
): () => Promise<void> {
  const root = rootOf(tx);
  const mayHaveOutlived = isForeign && !reportsItsEnd(root);

  const askStore = async (): Promise<boolean | undefined> => {
    try {
      return await engine.request(
        key,
        (backend, storeKey) => backend.hasEndedWithin?.(tx, { key: storeKey, fence, mayHaveOutlived }),
        true,
      );
    } catch (cause) {
      throw new LockTransactionError(UNCONFIRMED, { key, outcome: 'unknown', cause });
    }
  };

  // Some clients find their transaction in the async context, and a reentrant call may run in another transaction.
  return bindContext(async () => {
    const isLost = hasEnded(root) || (await askStore());
    if (isLost) throw new LockTransactionError(ENDED_EARLY, { key, outcome: 'unknown' });
  });
}
