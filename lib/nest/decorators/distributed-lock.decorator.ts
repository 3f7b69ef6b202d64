import 'reflect-metadata';
import { types } from 'node:util';
import { Observable } from 'rxjs';
import { LockConfigError } from '../../core/errors';
import { checkNames, defaultsOf, expected } from '../../core/input/checks';
import { CALL_OPTIONS, oncePeriod, resolveCall, SERVICE_OPTIONS } from '../../core/input/options';
import { JOB_WITH_LOCK_PAGE, ONCE_KEYS_PAGE } from '../../core/runtime/manual';
import { LOCKED_BY, checkInstance, getServiceRefKey } from '../container/lock.tokens';
import { injectRef } from '../container/lock-service-ref';
import { hasMetadata } from '../container/nest-metadata';
import type {
  AnyOptions,
  BusyAnswer,
  CheckedOptions,
  DistributedLockOptions,
  LockDecorator,
  LockedKey,
} from '../methods/distributed-lock.options';
import { type LockedMethod, rejectStream } from '../methods/locked-method';
import { LOCK_INSIDE_GENERATOR, lockMethod } from '../methods/run-locked';
import { runOnce } from '../methods/skipping';
import { runJob } from '../jobs/run-job';
import { trackDecorator, trackDecoratorsAbove } from './track-decorators';
import { checkCalled, methodOf } from './decorated-method';
import { type AnyMethod, compileKey, compileRequestKey } from '../keys/method-key';
import { addLock, lockOfWrapper } from '../methods/method-locks';
import { useHandlerInterceptor } from '../handlers/handler-interceptor';

const { signal: _, ...RUN_OPTIONS } = CALL_OPTIONS.run;

const OPTIONS: Record<keyof DistributedLockOptions, unknown> = {
  ...RUN_OPTIONS,
  instance: 1,
  onBusy: 1,
  once: 1,
  returns: 1,
  scope: 1,
};

/** Declared return types that are neither a promise nor an Observable. */
const PRIMITIVES: readonly unknown[] = [String, Number, Boolean, Symbol, BigInt, Array];

/**
 * Runs the method under a distributed lock. The lock is acquired before each call, and released when the returned
 * promise settles or the returned Observable ends. The method never starts without the lock. A route or message handler
 * keeps the lock until its interceptors have finished, and a route until its streamed response has ended: see `scope`.
 *
 * Works in every class that Nest creates, above or below other decorators. The lock is kept until the decorators above
 * it, such as `@Transactional`, have finished. A call inside the caller's open transaction is refused, or waits for the
 * commit: see `allowInTransaction`. A scheduled job needs `@OncePerTick`.
 *
 * A call rejects with the errors of `LockService.run`, with `LockKeyError` if a placeholder has no usable value, and
 * with `LockNotReadyError` if there is no `LockModule`.
 *
 * Also works on an object from `new` or from a request-scoped factory, if exactly one Nest application runs in the
 * process. Otherwise, call `attachLocks()`.
 *
 * An overriding method does not inherit the lock. Give it the same decorators, but omit `once` if it calls `super`:
 * that call joins the override's lock, and keeps the base method's `once`.
 *
 * @param key - a template, an array of templates, or a function of the method's arguments. A placeholder names a
 * parameter (`'order:{id}'`, `'order:{order.customer.id}'`), a parameter position (`'order:{0.id}'`) or the request
 * (`'cart:{req.user.id}'`)
 * @throws LockKeyError, LockConfigError when the class is defined, if the key or an option is invalid
 * @example
 * \@DistributedLock('device:{deviceId}', { waitTimeout: '5s' })
 * async install(deviceId: string, version: string) {}
 */
export function DistributedLock<A extends unknown[]>(key: LockedKey<A>): LockDecorator<A, never>;
// Keep the two overloads. With one signature and optional `options`, a call without options would infer too wide
// a type for `O`.
/**
 * Runs the method under a distributed lock, with options. The method never starts without the lock.
 * A call rejects with the errors of `LockService.run`.
 *
 * @param key - a template such as `'order:{id}'`, an array of templates, or a function of the method's arguments
 * @throws LockKeyError, LockConfigError when the class is defined, if the key or an option is invalid
 * @example
 * \@DistributedLock('event:{eventId}', { waitTimeout: '5s', onBusy: () => 'sold out' })
 * async reserve(eventId: string) {}
 */
export function DistributedLock<A extends unknown[], const O extends AnyOptions>(
  key: LockedKey<A>,
  options: CheckedOptions<O> | undefined,
): LockDecorator<A, BusyAnswer<O>>;
/**
 * Runs the method under a distributed lock, with the key and the options in one object.
 * The method never starts without the lock. A call rejects with the errors of `LockService.run`.
 *
 * @throws LockKeyError, LockConfigError when the class is defined, if the key or an option is invalid
 * @example
 * \@DistributedLock({ key: 'reindex', onBusy: 'skip' })
 * async reindex() {}
 */
export function DistributedLock<A extends unknown[], const O extends AnyOptions>(
  options: CheckedOptions<O, 'key'> & {
    /** A template such as `'order:{id}'`, an array of templates, or a function of the method's arguments. */
    key: LockedKey<A>;
  },
): LockDecorator<A, BusyAnswer<O>>;
export function DistributedLock(
  keyOrOptions: unknown,
  optionsBesideKey?: DistributedLockOptions,
): LockDecorator<never[], never> {
  checkCalled('@DistributedLock', arguments);

  const isObjectForm = typeof keyOrOptions === 'object' && keyOrOptions !== null && !Array.isArray(keyOrOptions);
  if (isObjectForm && optionsBesideKey !== undefined) {
    throw new LockConfigError(
      'Expected @DistributedLock to have a key and options, or one object with both, got an object and options.',
    );
  }

  const given = isObjectForm ? keyOrOptions : { ...checkObject(optionsBesideKey), key: keyOrOptions };
  const checked = checkNames('@DistributedLock', given, { key: 1, ...OPTIONS });
  const { key, ...options } = checked as DistributedLockOptions & { key?: unknown };
  return lockDecorator('@DistributedLock', key, options);
}

/** Creates the method decorator of `@DistributedLock` or `@OncePerTick`. `name` is for messages. */
export function lockDecorator(name: string, key: unknown, options: DistributedLockOptions, job?: LockedMethod['job']) {
  const checked = checkOptions(options);
  const hasSeveralKeys = Array.isArray(key) && key.length > 1;
  if (checked.once !== undefined && hasSeveralKeys) throw expected('once', 'omitted with several keys', checked.once);

  return (target: object, property: string | symbol, descriptor?: PropertyDescriptor): void => {
    const own = descriptor ?? Object.getOwnPropertyDescriptor(target, property);
    const { method, where } = methodOf(name, target, property, own);
    rejectGenerator(method, where);

    const isKeyFunction = typeof key === 'function';
    const locked: LockedMethod = {
      ...checked,
      job,
      isJob: job !== undefined,
      runOnce: chooseRunOnce(job, checked.once),
      target,
      property,
      where,
      template: isKeyFunction ? where : String(key),
      hasFilledKeys: !isKeyFunction,
      isQuiet: checked.onBusy !== 'throw',
      keyOf: compileKey(key, { method, target, property }, where),
      requestKeyOf: checked.scope === 'request' ? compileRequestKey(key, where) : undefined,
      wrapsHandler: hasMetadata(method, 'patterns'),
      returns: options.returns ?? declaredReturn(target, property, where),
    };
    checkReturns(method, locked, options.returns);
    if (!isKeyFunction) rejectSameKeyTwice(method, locked);

    own!.value = wrapMethod(method, locked);
    if (!descriptor) Object.defineProperty(target, property, own!);

    connectToModule(locked, own!);
    trackDecoratorsAbove(locked, own!);
  };
}

/** Returns the function that replaces `LockService.run` for a job, or for a method with `once`. */
function chooseRunOnce(job: LockedMethod['job'], once: LockedMethod['once']): LockedMethod['runOnce'] {
  if (job) return runJob;
  return once === undefined ? undefined : runOnce;
}

/** Rejects a generator method. @throws LockConfigError */
function rejectGenerator(method: AnyMethod, where: string): void {
  if (!types.isGeneratorFunction(method)) return;
  throw new LockConfigError(`${where} is a generator, which would run without the lock. ${LOCK_INSIDE_GENERATOR}`);
}

/** Checks that the return type fits the other options, and that `returns` fits the method. @throws LockConfigError */
function checkReturns(method: AnyMethod, locked: LockedMethod, returns: DistributedLockOptions['returns']): void {
  if (locked.returns === 'observable') rejectStream(locked, 'returns', ' Return a promise.');
  if (returns === 'observable' && types.isAsyncFunction(method)) {
    throw new LockConfigError(`${locked.where} is async, so it returns a promise. Remove "returns".`);
  }
}

/** Rejects a lock with the same key template as the lock decorator directly below it. @throws LockConfigError */
function rejectSameKeyTwice(method: AnyMethod, locked: LockedMethod): void {
  const inner = lockOfWrapper(method);
  const isSameLock = inner?.template === locked.template && inner.instance === locked.instance;
  if (!isSameLock || inner.options.reentrant) return;

  const advice = adviceForSameKey([locked, inner]);
  throw new LockConfigError(`${locked.where} has two locks with the same key, and would wait for itself. ${advice}`);
}

/** Returns the advice for two locks with one key. A lock that records its runs cannot stand in for the other lock. */
function adviceForSameKey(locks: readonly LockedMethod[]): string {
  if (locks.some(({ job }) => job)) return `Give @OncePerTick a key of its own: see ${JOB_WITH_LOCK_PAGE}.`;
  if (locks.some(({ once }) => once !== undefined)) {
    return `Give the lock with "once" a key that names the operation: see ${ONCE_KEYS_PAGE}.`;
  }
  return 'Remove one.';
}

/** Returns the function that replaces the method, and records its lock. */
function wrapMethod(method: AnyMethod, locked: LockedMethod): AnyMethod {
  const wrapper = lockMethod(trackDecorator(method, locked), locked);
  addLock(wrapper, locked);
  return wrapper;
}

/** Makes Nest give the class access to its `LockModule`, and fail the boot if that module is missing. */
function connectToModule({ target, property, where, instance }: LockedMethod, descriptor: PropertyDescriptor): void {
  injectRef(target, instance);
  Reflect.defineMetadata(LOCKED_BY, getServiceRefKey(instance), target, property);
  useHandlerInterceptor(where, instance)(target, property, descriptor);
}

function checkObject(options: unknown): object {
  return options === undefined ? {} : checkNames('@DistributedLock', options as object, OPTIONS);
}

/** Validates the options when the class is defined, rather than at the first call. @throws LockConfigError */
function checkOptions({ instance, onBusy = 'throw', returns, once, scope, ...run }: DistributedLockOptions) {
  checkInstance(instance);
  checkOnBusy(onBusy);
  if (returns !== undefined && returns !== 'promise' && returns !== 'observable') {
    throw expected('returns', '"promise" or "observable"', returns);
  }
  if (scope !== undefined && !['method', 'handler', 'request'].includes(scope)) {
    throw expected('scope', '"method", "handler" or "request"', scope);
  }

  const { mode } = resolveCall('run', run, defaultsOf(SERVICE_OPTIONS));
  const options = onBusy === 'skip' ? { waitTimeout: 0, ...run } : run;
  if (once === undefined) return { instance, onBusy, once, scope, options };

  const ms = oncePeriod('once', once);
  if (mode === 'shared') throw expected('once', 'omitted with shared locks', once);
  const { mode: _, permits: __, ...exclusive } = options; // once() does not accept these options
  return { instance, onBusy, once: ms, scope, options: exclusive };
}

/** Checks the option `onBusy`. Rejects an error class, which is a function too. @throws LockConfigError */
function checkOnBusy(onBusy: LockedMethod['onBusy']): void {
  if (onBusy === 'throw' || onBusy === 'skip') return;
  if (typeof onBusy !== 'function') throw expected('onBusy', '"throw", "skip" or a function', onBusy);
  if (onBusy.prototype instanceof Error) {
    throw expected('onBusy', `a function that throws: () => { throw new ${onBusy.name}() }`, onBusy);
  }
}

/**
 * Reads the declared return type of the method.
 *
 * @throws LockConfigError if it is neither a promise nor an Observable
 */
function declaredReturn(target: object, property: string | symbol, where: string): 'promise' | 'observable' {
  const type: unknown = Reflect.getMetadata('design:returntype', target, property);
  if (PRIMITIVES.includes(type)) {
    throw new LockConfigError(`${where} must return a promise or an Observable to be locked. Make it async.`);
  }
  if (typeof type !== 'function') return 'promise';

  const isStream = type === Observable || type.prototype instanceof Observable;
  return isStream ? 'observable' : 'promise';
}
