import { ambientTransactions, passedTransactions, readersOf } from '../../core/transactions/open-transactions';
import { isCalledByNest } from './called-by-nest';
import type { DecoratedCall } from './decorated-call';
import type { MethodCall } from './locked-method';

/**
 * Finds and returns the open transactions around a call. The lock covers those that the decorators above it have begun.
 * Any other transaction would outlast the lock, and is reported to the `LockService`, which refuses the call.
 */
export function noteTransactions(call: MethodCall, args: readonly unknown[], decorated?: DecoratedCall): object[] {
  const { self, method, locks, body } = call;
  body.callerTransaction = 'none';

  // The lock of a handler outlasts every transaction of its request.
  const isKeptByRequest = body.retains && locks.canRetain;
  if (isKeptByRequest && !decorated) return [];

  const passed = passedTransactions(args);
  const ambient = ambientTransactions(readersOf.get(locks));
  const all = [...passed, ...ambient];
  if (all.length === 0 || isKeptByRequest) return all;

  const outlasts = (transaction: object): boolean => !decorated?.covers(transaction);

  // An event handler or a job inherits the async context of the code that has started it, but is not awaited there.
  const isIndependent = method.job !== undefined || isCalledByNest(self, method.property);
  if (isIndependent) body.inheritedTransactions = ambient.filter(outlasts);
  else if (ambient.some(outlasts)) body.callerTransaction = 'ambient';

  if (passed.some(outlasts) && !method.job) body.callerTransaction = 'passed';
  return all;
}
