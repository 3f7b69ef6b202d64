import 'reflect-metadata';
import { types } from 'node:util';
import { isObservable } from 'rxjs';
import { LockConfigError } from '../../core/errors';
import { SERVICE_OPTIONS } from '../../core/input/options';
import type { Lock } from '../../core/lock';
import { systemClock } from '../../core/runtime/clock';
import { nameInTraces, OUTERMOST } from '../../core/sections/awaiting';
import { isInSection, runOutsideSection } from '../../core/sections/sections';
import type { AnyMethod } from '../keys/method-key';
import { RequestContext } from '../requests/request-context';
import { isCalledByNest } from './called-by-nest';
import { joinRequest, requestHandledBy } from './handler-calls';
import { type LockedMethod, MethodCall, rejectStream } from './locked-method';
import { lockedStream, streamOnce } from './locked-stream';
import { joinEnclosingCalls } from './nested-calls';
import { answerRefusal } from './skipping';

/** Wraps the method so that it runs under its lock. Its name, length, properties and metadata stay the same. */
export function lockMethod(method: AnyMethod, locked: LockedMethod): AnyMethod {
  const proxy = new Proxy(method, {
    apply(_, self: unknown, args: unknown[]) {
      const call = (): unknown => Reflect.apply(method, self, args);
      return locked.returns === 'observable'
        ? lockedStream(
            (body, cancellation) => runLocked(locked, { self, args, cancellation }, body),
            call,
            locked.where,
          )
        : runPromise(locked, self, args, call);
    },
  });
  for (const key of Reflect.getOwnMetadataKeys(method)) {
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), proxy);
  }
  return proxy;
}

/** Runs an async method under its lock. If the method resolves with an Observable, holds the lock until the subscription ends. */
function runPromise(locked: LockedMethod, self: unknown, args: unknown[], call: () => unknown): Promise<unknown> {
  let resolve!: (value: unknown) => void;
  let reject!: (error: unknown) => void;
  const promise = new Promise((...settle) => ([resolve, reject] = settle));
  const running = runLocked(locked, { self, args, promise }, async (lock, { locks, request }) => {
    const returned = call();
    if (isObservable(returned)) {
      throw new LockConfigError(
        `${locked.where} returned an Observable that it does not declare. Declare Observable as its return type ` +
          '(without "import type", which hides it at run time), or pass { returns: \'observable\' }.',
      );
    }
    const result = await returned;
    if (types.isGeneratorObject(result)) {
      throw new LockConfigError(
        `${locked.where} returned a generator, which would run without the lock. Return a promise of a value, or an ` +
          'Observable.',
      );
    }
    if (!isObservable(result)) return result;
    rejectStream(locked, 'returned');
    request?.handler!.progress?.onStream();
    const { stream, done } = streamOnce(result, {
      where: locked.where,
      clock: locks.clock ?? systemClock,
      subscribeTimeout: lock?.remainingTime() ?? SERVICE_OPTIONS.ttl.otherwise,
      lock,
      disconnected: RequestContext.current()?.goneSignal,
      running: () => running,
    });
    resolve(stream);
    return done;
  });
  running.then(resolve, reject);
  return promise;
}

interface Invocation {
  readonly self: unknown;
  readonly args: readonly unknown[];
  /** Cancels the wait for the lock. For a handler, also aborted when its client disconnects. */
  readonly cancellation?: AbortController;
  /** The promise that the caller of the method receives. */
  readonly promise?: Promise<unknown>;
  /** Whether the call only acquires the lock, for `scope: 'request'`. */
  readonly isAcquireOnly?: boolean;
}

/** Acquires the lock for one call and runs the critical section. If the lock is busy, applies `onBusy`. */
export async function runLocked(
  method: LockedMethod,
  invocation: Invocation,
  section: (lock: Lock | undefined, call: MethodCall) => unknown,
): Promise<unknown> {
  const { self, args, cancellation, isAcquireOnly } = invocation;
  const keyOf = isAcquireOnly ? method.requestKeyOf! : method.keyOf;
  const call = new MethodCall(method, self as object, () => keyOf(self, args), section);
  if (cancellation) call.options = { ...call.options, signal: cancellation.signal };
  if (isInSection()) joinEnclosingCalls(call, invocation.promise);
  const request = requestHandledBy(method);
  const leaveRequest = request && joinRequest(call, request, invocation);
  const run = (): Promise<unknown> =>
    call.runOnce?.(call, invocation.promise) ?? call.locks.run(call.key, call.body, call.options);
  try {
    if (call.options.reentrant || !isCalledByNest(call.self, method.property)) return await run();
    return await runOutsideSection(run);
  } catch (error) {
    // Once the critical section has started, a LockTimeoutError comes from another lock, to which `onBusy` does not apply.
    if (call.hasStarted) throw error;
    return answerRefusal(call, error);
  } finally {
    leaveRequest?.();
  }
}

nameInTraces(runLocked, OUTERMOST);
