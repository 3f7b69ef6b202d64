import type { Lock } from '../../core/lock';
import type { RunOptions } from '../../core/options';
import { setTick } from '../../core/sections/sections';
import { coreOf, runnerOf } from '../../core/service-core';
import { locksOf } from '../container/lock-service-ref';
import { findTransactions } from './caller-transaction';
import { DecoratedCall } from './decorated-call';
import { inheritanceOf } from './enclosing-calls';
import { waitsWithoutLimit } from './event-wait';
import { requestHandledBy } from './handler-calls';
import type { LockedMethod, MethodCall } from './locked-method';
import { OuterCall } from './outer-call';
import { triggerOf } from './triggers';

/** How a locked method was called. */
export interface Invocation {
  readonly self: unknown;
  readonly args: readonly unknown[];
  /** Cancels the wait for the lock. For a handler, also aborted when its client disconnects. */
  readonly cancellation?: AbortController;
  /** The promise that the caller of the method receives. */
  readonly promise?: Promise<unknown>;
  /** Whether the call only acquires the lock, for `scope: 'request'`. */
  readonly isAcquireOnly?: boolean;
}

/** The critical section of a call. `lock` may be `undefined` if the service is a mock. */
export type CallSection = (lock: Lock | undefined, call: MethodCall, decorated: DecoratedCall | undefined) => unknown;

const NO_LOCKS: readonly Lock[] = [];

/**
 * Builds a call from its arguments and its async context. `decorated` is set if a running decorator has made the call,
 * and its lock can outlast the method.
 *
 * @throws LockNotReadyError, LockKeyError
 */
export function createCall(
  method: LockedMethod,
  { self: receiver, args, cancellation, promise, isAcquireOnly }: Invocation,
  section: CallSection,
): { call: MethodCall; decorated: DecoratedCall | undefined } {
  const locks = locksOf(receiver, method.where, method.instance);
  const self = receiver as object;
  const core = coreOf(locks);
  const key = isAcquireOnly ? method.requestKeyOf!(self, args) : method.keyOf(self, args);
  const trigger = triggerOf(self, method.property);

  const decorators = OuterCall.reach(method, promise);
  const keepers = core?.canRetain ? decorators : undefined;

  const { outerLocks, isSuperCall, isDecided } = inheritanceOf(method, self, key);
  const hasOnce = Boolean(locks.once) && !isDecided && !isAcquireOnly; // a mock may have no once()
  const runOnce = hasOnce ? method.runOnce : undefined;

  const request = requestHandledBy(method);
  const handler = request?.handler;
  const earlier = outerLocks ?? handler?.acquired ?? NO_LOCKS;
  const retains = handler?.outlasting.includes(method) === true;
  const isHandler = handler?.locks.at(-1) === method;
  const isUnlimited = request !== undefined && waitsWithoutLimit(method, request.execution, earlier.length === 0);

  // A disconnect cancels the wait. A requester is cheaper than a signal, but only a plain `run` heeds it.
  const takesRequester = !cancellation && !runOnce && core?.heedsRequester === true;
  const signal = takesRequester ? undefined : (cancellation?.signal ?? request?.waitSignal);
  const found = findTransactions({ method, core, trigger, request, retains, args, keepers });

  // Do not assign this closure directly to a property: V8 would put it in the old generation, which makes each
  // call much slower.
  const fn = (lock: Lock | undefined): unknown => {
    for (const each of earlier) each?.assertHeld(); // it may have been lost while this call waited
    call.held.splice(0, Infinity, ...earlier, lock);

    call.hasStarted = true;
    if (method.job) setTick(call.currentTick ?? null);
    if (isHandler && !isAcquireOnly) handler.progress.hasStarted = true;
    return section(lock, call, decorated);
  };

  const call: MethodCall = {
    method,
    self,
    locks,
    core,
    runner: runnerOf(locks),
    key,
    fn,
    options: optionsOf(method, signal, isSuperCall, isUnlimited),
    runOnce,
    trigger,
    isListener: trigger === 'event' && !method.job,
    request,
    retains,
    isHandler,
    requester: takesRequester ? request?.asRequester : undefined,
    deferRecord: retains ? handler.progress.deferRecord : undefined,
    waitsWithoutLimit: isUnlimited,
    transactions: found.transactions,
    callerTransactions: found.callerTransactions,
    inheritedTransactions: found.inheritedTransactions,
    joins: OuterCall.joinsAbove(method),
    held: [],
    hasStarted: false,
    onBusy: method.onBusy,
    tick: undefined,
    currentTick: undefined,
  };
  const decorated = keepers && new DecoratedCall(call, args, keepers);
  return { call, decorated };
}

/** Returns the decorator's own options unless the call changes them, so that the service can cache their validation. */
function optionsOf(
  method: LockedMethod,
  signal: AbortSignal | undefined,
  isSuperCall: boolean,
  isUnlimited: boolean,
): RunOptions {
  let { options } = method;
  if (signal) options = { ...options, signal };
  if (isSuperCall) options = { ...options, reentrant: true };
  if (isUnlimited) options = { ...options, waitTimeout: Infinity };
  return options;
}
