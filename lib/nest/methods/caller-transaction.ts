import { mayBeSavepoint } from '../../core/transactions/clients';
import { ambientTransactions, passedTransactions, readersOf } from '../../core/transactions/open-transactions';
import { isCalledByNest } from './called-by-nest';
import type { MethodCall } from './locked-method';
import type { OuterCall } from './outer-call';

/**
 * Sorts the open transactions around a call. The lock covers those that the decorators above it have begun. Any other
 * transaction would outlast the lock, so that the `LockService` refuses the call.
 */
export function noteTransactions(call: MethodCall, args: readonly unknown[], outer: OuterCall | undefined): void {
  const { self, method, locks, body } = call;
  const passed = passedTransactions(args);
  const ambient = ambientTransactions(readersOf.get(locks));

  body.callerTransaction = 'none';
  if (passed.length === 0 && ambient.length === 0) return;

  if (outer && locks.canRetain) call.transactions = [...passed, ...ambient].filter((each) => isBegunBy(outer, each));
  const outlasts = (transaction: object): boolean => !call.transactions.includes(transaction);

  // An event handler or a job inherits the async context of the code that has started it, but is not awaited there.
  const isIndependent = method.job !== undefined || isCalledByNest(self, method.property);
  if (isIndependent) body.inheritedTransactions = ambient.filter(outlasts);
  else if (ambient.some(outlasts)) body.callerTransaction = 'ambient';

  if (passed.some(outlasts) && !method.job) body.callerTransaction = 'passed';
}

/** Checks whether the decorators have begun the transaction, and will therefore commit it. */
function isBegunBy({ earlierTransactions }: OuterCall, transaction: object): boolean {
  if (earlierTransactions.length === 0) return true;
  return !earlierTransactions.includes(transaction) && !mayBeSavepoint(transaction);
}
