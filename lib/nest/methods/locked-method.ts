import 'reflect-metadata';
import { types } from 'node:util';
import { isObservable } from 'rxjs';
import { nameInTraces, OUTERMOST } from '../../core/sections/awaiting';
import { type Clock, systemClock } from '../../core/runtime/clock';
import { LockConfigError, LockShutdownError, LockTimeoutError } from '../../core/errors';
import { currentRetained, findBody, runOutsideSection } from '../../core/sections/sections';
import { abortWith } from '../../core/runtime/signals';
import { checkKeys } from '../../core/input/key';
import type { Lock } from '../../core/lock';
import type { Duration, RunOptions } from '../../core/options';
import type { LockedBody, LockedBy } from '../../core/locked-body';
import { SERVICE_OPTIONS } from '../../core/input/options';
import { locksOf } from '../container/lock-service-ref';
import type { DistributedLockOptions } from './distributed-lock.options';
import type { AnyMethod, KeyOf } from '../keys/method-key';
import { RequestContext } from '../requests/request-context';
import { progressOf } from '../requests/request-progress';
import { lockedStream, streamOnce } from './locked-stream';
import { isCalledByNest, isScheduled } from './called-by-nest';
import { logAlreadyDone, logSkipped, logSkippedBecause } from './log-skipped';
import { type Job, runJob } from './run-job';
import { warnIfUnacknowledged } from '../requests/log-unhandled';

/** The checked options of `@DistributedLock` or `@OncePerTick` for one method. */
export interface LockedMethod extends LockedBy {
  /** The prototype that has the method. */
  readonly target: object;
  readonly property: string | symbol;
  readonly template: string;
  readonly keyOf: KeyOf;
  /** With `scope: 'request'`: computes the key from the request alone. */
  readonly requestKeyOf: KeyOf | undefined;
  readonly scope: DistributedLockOptions['scope'];
  /** Whether `once`, `onBusy` or `waitTimeout` is set, so that the user has chosen what happens if the lock is busy. */
  readonly hasBusyPolicy: boolean;
  readonly instance: string | undefined;
  readonly onBusy: NonNullable<DistributedLockOptions['onBusy']>;
  readonly options: RunOptions;
  readonly once: Duration | undefined;
  readonly returns: 'promise' | 'observable';
  /** Set only by `@OncePerTick`. */
  readonly job: Job | undefined;
}

/** Rejects an Observable from a method whose runs are recorded. @throws LockConfigError */
export function rejectStream({ where, once, job }: LockedMethod, verb: string, advice = ''): void {
  if (once === undefined && !job) return;
  const feature = job ? '@OncePerTick' : '"once"';
  throw new LockConfigError(`${where} ${verb} an Observable, which cannot be used with ${feature}.${advice}`);
}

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
  const running = runLocked(locked, { self, args, promise }, async (lock, clock, request) => {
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
    if (request) progressOf(request.handler!).onStream();
    const { stream, done } = streamOnce(result, {
      where: locked.where,
      clock,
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

interface Call {
  readonly self: unknown;
  readonly args: readonly unknown[];
  /** Cancels the wait for the lock. For a handler, also aborted when its client disconnects. */
  readonly cancellation?: AbortController;
  /** The promise that the caller of the method receives. */
  readonly promise?: Promise<unknown>;
  /** Whether the call only acquires the lock, for `scope: 'request'`. */
  readonly isAcquireOnly?: boolean;
}

interface MethodBody extends LockedBody {
  /** Runs the critical section. `lock` may be `undefined` if `LockService` is mocked. */
  (lock: Lock | undefined): unknown;
  method?: LockedMethod;
  self?: unknown;
  /** The locks of this call and of the method's outer lock decorators. The last entry is set when the critical section starts. */
  held?: (Lock | undefined)[];
}

/** Acquires the lock for one call and runs the critical section. If the lock is busy, applies `onBusy`. */
async function runLocked(
  method: LockedMethod,
  { self, args, cancellation, promise, isAcquireOnly }: Call,
  section: (lock: Lock | undefined, clock: Clock, request: RequestContext | undefined) => unknown,
): Promise<unknown> {
  const { where, instance, options, onBusy } = method;
  const once = isAcquireOnly ? undefined : method.once;
  const locks = locksOf(self, where, instance);
  const key = (isAcquireOnly ? method.requestKeyOf! : method.keyOf)(self, args);
  const request = requestHandledBy(method);
  const handler = request?.handler;
  let hasStarted = false;
  const outer = enclosingCall(self, method.property, (other) => other !== method && other.target === method.target);
  const earlier = outer?.held ?? handler?.acquired ?? [];
  const held = [...earlier, undefined];
  const body: MethodBody = (lock) => {
    for (const each of earlier) each?.assertHeld(); // an outer or `scope: 'request'` lock may have been lost while this call waited
    held[earlier.length] = lock;
    hasStarted = true;
    if (body.isHandler && !isAcquireOnly) progressOf(handler!).hasStarted = true;
    return section(lock, locks.clock ?? systemClock, request);
  };
  body.held = held;
  body.method = method;
  body.self = self;
  body.retains = handler?.outlasting.includes(method) ?? false;
  body.deferRecord = body.retains ? progressOf(handler!).deferRecord : undefined;
  body.isHandler = handler?.locks.at(-1) === method;
  body.isTaken = (promise && locks.watch?.(promise)) ?? (() => true); // a mock may have no watch()
  const isSuper = isCalledByOverride(method, self);
  const isOnce = (once !== undefined || !!method.job) && !isSuper && locks.once !== undefined;
  body.requester = locks.heedsRequester && !cancellation && !isOnce ? request?.asRequester : undefined;
  const waitSignal = body.requester ? undefined : request?.waitSignal;
  const signal = cancellation?.signal ?? waitSignal;
  const stopFollowing = cancellation && abortWith(cancellation, waitSignal);
  const all = { ...options, ...(isSuper && { reentrant: true }), ...(signal && { signal }) };
  const runOnce = async (): Promise<unknown> => {
    if (method.job) return runJob(method, self as object, locks, { key: key as string, body, options: all });
    const { ran, result } = await locks.once!(key as string, body, { ...all, remember: once! });
    if (!ran) logAlreadyDone(where, String(key), locks);
    return result;
  };
  const run = isOnce ? runOnce : () => locks.run(key, body, all);
  try {
    if (isSuper || options.reentrant || !isCalledByNest(self as object, method.property)) return await run();
    return await runOutsideSection(run);
  } catch (error) {
    const maySkip = once !== undefined || onBusy === 'skip';
    const isJob = (): boolean => !!method.job || isScheduled(self as object, method.property);
    // Leave a scheduled job to another process. Throwing would log an error on every deployment.
    if (!hasStarted && maySkip && error instanceof LockShutdownError && isJob())
      return logSkippedBecause(where, 'the application is shutting down');
    // Once the critical section has started, a LockTimeoutError comes from another lock, to which `onBusy` does not apply.
    if (hasStarted || !(error instanceof LockTimeoutError) || onBusy === 'throw') throw error;
    if (onBusy !== 'skip') return onBusy({ keys: checkKeys(key), waited: error.waited });
    void logSkipped(where, error.key, locks);
    return undefined;
  } finally {
    stopFollowing?.();
    if (request && !hasStarted) warnIfUnacknowledged(request.execution);
  }
}

nameInTraces(runLocked, OUTERMOST);

/** Returns the current request if Nest is calling the method as its handler. Returns `undefined` for calls that the handler has made. */
function requestHandledBy(method: LockedMethod): RequestContext | undefined {
  const request = RequestContext.current();
  return request?.handler?.locks.includes(method) && currentRetained() === request.handler.retained
    ? request
    : undefined;
}

/** Acquires the locks with `scope: 'request'` before the handler runs. If a lock is busy, resolves with the result of `onBusy`. */
export async function lockRequest(
  locks: readonly LockedMethod[],
  self: object,
): Promise<{ answer: unknown } | undefined> {
  const { acquired } = RequestContext.current()!.handler!;
  for (const method of locks) {
    if (!method.requestKeyOf || !locksOf(self, method.where, method.instance).canRetain) continue; // mocks ignore `scope`
    const count = acquired.length;
    const answer = await runLocked(method, { self, args: [], isAcquireOnly: true }, (lock) => acquired.push(lock!));
    if (acquired.length === count) return { answer };
  }
  return undefined;
}

/** Checks whether an override is calling this method as `super.method()`. Such a call is reentrant: it reuses the override's lock. */
function isCalledByOverride({ target, property }: LockedMethod, self: unknown): boolean {
  return !!enclosingCall(self, property, (other) => Object.prototype.isPrototypeOf.call(target, other.target));
}

/** Finds the innermost running critical section of the same object and method name whose decorator satisfies `test`. */
function enclosingCall(self: unknown, property: PropertyKey, test: (other: LockedMethod) => boolean) {
  return findBody<MethodBody>((body) => body.self === self && body.method?.property === property && test(body.method));
}
