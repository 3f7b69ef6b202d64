import { ambientTransactions, passedTransactions } from '../../core/transactions/open-transactions';
import { isCalledByNest } from './called-by-nest';
import type { DecoratedCall } from './decorated-call';
import type { MethodCall } from './locked-method';

/**
 * Finds and returns the open transactions around a call. The lock covers those that the decorators above it have begun.
 * Any other transaction would outlast the lock, and is reported to the core, which refuses the call.
 */
export function noteTransactions(call: MethodCall, args: readonly unknown[], decorated?: DecoratedCall): object[] {
  const { self, method, core } = call;
  call.callerTransaction = 'none';

  // The lock of a handler outlasts every transaction of its request.
  const isKeptByRequest = call.retains && core?.canRetain;
  if (isKeptByRequest && !decorated) return [];

  const passed = passedTransactions(args);
  const ambient = ambientTransactions(core?.transactionReaders);
  const all = [...passed, ...ambient];
  if (all.length === 0 || isKeptByRequest) return all;

  const outlasts = (transaction: object): boolean => !decorated?.covers(transaction);

  // An event handler or a job inherits the async context of the code that has started it, but is not awaited there.
  const isIndependent = method.job !== undefined || isCalledByNest(self, method.property);
  if (isIndependent) call.inheritedTransactions = ambient.filter(outlasts);
  else if (ambient.some(outlasts)) call.callerTransaction = 'ambient';

  if (passed.some(outlasts) && !method.job) call.callerTransaction = 'passed';
  return all;
}
