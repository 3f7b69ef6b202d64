import { types } from 'node:util';
import type { NestInterceptor } from '@nestjs/common';
import type { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import type { LockBackend } from '../../core/backend';
import { canRemember, checkCall, ONCE_ADVICE } from '../../core/capabilities';
import { defaultsOf } from '../../core/input/checks';
import { resolveCall, SERVICE_OPTIONS } from '../../core/input/options';
import { LockConfigError } from '../../core/errors';
import { MOVE_WHOLE_KEY } from '../../core/runtime/manual';
import { isRepeated } from '../methods/called-by-nest';
import { checkJob } from './check-jobs';
import { adviceForJob, adviceForMinHold } from './job-advice';
import { LockInterceptor } from '../handlers/lock.interceptor';
import { hasTransactionLocks, type LockServiceRef } from '../container/lock-service-ref';
import { getLockBackendToken } from '../container/lock.tokens';
import { outlastingLocks, USE_METHOD_SCOPE } from '../handlers/locked-request';
import type { LockedMethod } from '../methods/locked-method';
import { lockedMethodsOf, type MethodLocks } from '../methods/method-locks';
import { loggerOf } from '../container/nest-copies';
import { hasMetadata, metadataOf } from '../container/nest-metadata';
import { classesWith, nameOf } from '../container/provided-instances';

/**
 * Warns at boot about locks that would not do what their author expects.
 *
 * @throws LockConfigError for a scope or job that cannot work
 */
export function checkMethods(modules: ModulesContainer, config: ApplicationConfig, ref: LockServiceRef): void {
  const logger = loggerOf('LockModule');
  const globals = config.getGlobalInterceptors();
  const areGlobalsOutside = isOtherInterceptorOutermost(config, globals);
  const backend = backendOf(modules, ref);
  const uncovered: string[] = [];

  for (const prototype of classesWith(modules, ref)) {
    for (const each of lockedMethodsOf(prototype)) {
      const { method, locks } = each;
      const where = `${nameOf(prototype)}.${String(locks[0]!.property)}`;
      const outlasting = outlastingLocks(method, locks).filter(({ instance }) => instance === ref.instance);
      checkScope(outlasting, where, ref);

      const isHandler = hasMetadata(method, 'route', 'resolver', 'patterns');
      const mustCoverInterceptors = isHandler && outlasting.length > 0 && ref.service?.canRetain;
      if (areGlobalsOutside && mustCoverInterceptors) uncovered.push(where);

      const own = locks.filter(({ instance }) => instance === ref.instance);
      for (const locked of own) checkJob(method, locked, where, backend);

      const advice = adviceForMethod(each, own, backend, ref);
      if (advice) logger.warn(`${where} ${advice}`);
    }
  }

  if (uncovered.length > 0) logger.warn(adviceForUncovered(uncovered, globals));
}

/** Checks whether the application's outermost global interceptor is not a `LockInterceptor`. */
function isOtherInterceptorOutermost(config: ApplicationConfig, globals: readonly NestInterceptor[]): boolean {
  const [outermost] = [...globals, ...config.getGlobalRequestInterceptors()];
  // Each copy of nestlock has its own class.
  const hasInterceptorName = outermost?.constructor.name === LockInterceptor.name;
  return outermost !== undefined && !hasInterceptorName && !(outermost instanceof LockInterceptor);
}

/** Rejects a `scope` that the backend cannot provide. @throws LockConfigError */
function checkScope(outlasting: readonly LockedMethod[], where: string, ref: LockServiceRef): void {
  const scope = outlasting.find((locked) => locked.scope)?.scope;
  if (scope && hasTransactionLocks(ref)) {
    throw new LockConfigError(
      `${where} cannot have scope: '${scope}', because its lock is a transaction, which ends with the method. ` +
        'Move the reads and writes of its pipes and interceptors into the method, and remove "scope".',
    );
  }
}

/** Returns the first warning that applies to a method. `own` are the method's locks that use this `LockModule`. */
function adviceForMethod(
  methodLocks: MethodLocks,
  own: readonly LockedMethod[],
  backend: LockBackend | undefined,
  ref: LockServiceRef,
): string | undefined {
  const { method, locks } = methodLocks;
  if (backend) {
    const unsupported = own.map((locked) => adviceForBackend(method, locked, backend, ref)).find(Boolean);
    if (unsupported) return unsupported;
  }

  // Only the module of the outermost lock gives the remaining advice, so that it is logged once.
  if (own[0] !== locks[0]) return undefined;
  return adviceForJob(methodLocks, ref) ?? adviceForClientStream(methodLocks);
}

/** Returns the warning about the handlers whose locks do not cover the global interceptors. */
function adviceForUncovered(uncovered: readonly string[], globals: readonly NestInterceptor[]): string {
  const isRegistered = globals.some((each) => each instanceof LockInterceptor);
  const cause = isRegistered
    ? 'Since @nestjs/core runs another interceptor before LockInterceptor'
    : 'With globalInterceptor: false';
  const remedy = isRegistered ? '' : 'remove the option or ';
  return (
    `${cause}, the locks of ${uncovered.join(', ')} do not cover the global interceptors. If one of those commits ` +
    `a transaction, ${remedy}move that interceptor to each controller that needs it. ${USE_METHOD_SCOPE}`
  );
}

/**
 * Warns about methods with `once` if the backend cannot record successes, since every call of those methods would fail.
 */
export function warnIfOnceUnsupported(modules: ModulesContainer, ref: LockServiceRef): void {
  const backend = backendOf(modules, ref);
  if (!backend || canRemember(backend)) return;

  const methods = [...classesWith(modules, ref)].flatMap(lockedMethodsOf);
  const locks = methods.flatMap((method) => method.locks);
  const withOnce = locks.filter(({ once, instance }) => once !== undefined && instance === ref.instance);
  const names = new Set(withOnce.map(({ where }) => where));
  if (names.size === 0) return;

  loggerOf('LockModule').warn(
    `${[...names].join(' and ')} cannot run: ` +
      `"once" needs a backend that remembers what was done, and "${backend.name}" does not. ` +
      ONCE_ADVICE,
  );
}

function backendOf(modules: ModulesContainer, ref: LockServiceRef): LockBackend | undefined {
  const token = getLockBackendToken(ref.instance);
  return [...modules.values()]
    .map(({ providers }) => providers.get(token)?.instance as LockBackend | undefined)
    .find(Boolean);
}

/** Returns a warning if every call would fail, because the backend does not support an option. */
function adviceForBackend(
  method: object,
  locked: LockedMethod,
  backend: LockBackend,
  ref: LockServiceRef,
): string | undefined {
  try {
    const options = resolveCall('run', locked.options, defaultsOf(SERVICE_OPTIONS));
    checkCall(backend, [], options);

    // Of the stores with transactional locks, only MariaDB has shared locks.
    const mayShare = backend.name === 'mysql' && backend.attempts === undefined && options.permits === Infinity;
    if (options.mode === 'exclusive' || !backend.transactional || mayShare) return undefined;
    return (
      `cannot run: the backend "${backend.name}" does not support this shared lock with its strategy. ` +
      `Use the strategy 'lease'. ${MOVE_WHOLE_KEY}`
    );
  } catch (error) {
    const problem = `cannot run: ${(error as Error).message}`;
    const isJobWithMinHold = isRepeated(method) && locked.options.minHold;
    return isJobWithMinHold ? `${problem} ${adviceForMinHold(locked, ref)}` : problem;
  }
}

/**
 * Returns a warning if a `@GrpcStreamMethod` can lose messages: Nest emits them while the returned Observable still
 * awaits the lock.
 */
function adviceForClientStream({ method, locks }: MethodLocks): string | undefined {
  const patterns = [metadataOf(method, 'patterns')].flat() as readonly ({ streaming?: unknown } | undefined)[];
  const isClientStream = patterns.some((pattern) => pattern?.streaming === 'rx_stream');
  const isLate = locks.some(({ returns, scope }) => returns === 'observable' && scope !== 'request');
  if (!isClientStream || !isLate || types.isProxy(method)) return undefined;
  return "loses the messages that a gRPC client streams before the lock is acquired. Set scope: 'request' on its lock.";
}
