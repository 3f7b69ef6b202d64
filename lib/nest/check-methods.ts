import 'reflect-metadata';
import { types } from 'node:util';
import type { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import type { LockBackend } from '../core/backend';
import { LockConfigError } from '../core/errors';
import { canRemember } from '../core/once';
import { isRepeated } from './called-by-nest';
import { LockInterceptor } from './lock.interceptor';
import type { LockServiceRef } from './lock-service-ref';
import { getLockBackendToken } from './lock.tokens';
import { outlastingLocks } from './locked-handler';
import { lockedMethodsOf, type MethodLocks } from './method-locks';
import { loggerOf } from './nest-copies';
import { classesWith, nameOf } from './provided-instances';

/** Nest's metadata keys of routes, GraphQL resolvers and message handlers. */
const [ROUTE, RESOLVER, PATTERNS] = ['path', 'graphql:resolver_type', 'microservices:pattern'];

/** Warns at boot about locks that would not do what their author expects. @throws LockConfigError for a scope that cannot work */
export function checkMethods(modules: ModulesContainer, config: ApplicationConfig, ref: LockServiceRef): void {
  const logger = loggerOf('LockModule');
  const globals = config.getGlobalInterceptors();
  const [outermost] = [...globals, ...config.getGlobalRequestInterceptors()];
  const hasInterceptorName = outermost?.constructor.name === LockInterceptor.name; // each copy of nestlock has its own class
  const areGlobalsOutside = outermost !== undefined && !hasInterceptorName && !(outermost instanceof LockInterceptor);
  const uncovered: string[] = [];
  for (const prototype of classesWith(modules, ref)) {
    for (const each of lockedMethodsOf(prototype)) {
      const { method, locks } = each;
      const where = `${nameOf(prototype)}.${String(locks[0]!.property)}`;
      const outlasting = outlastingLocks(method, locks).filter(({ instance }) => instance === ref.instance);
      const scope = outlasting.find((locked) => locked.scope)?.scope;
      if (scope && ref.service?.canRetain === false) {
        throw new LockConfigError(
          `${where} cannot have scope: '${scope}', because its lock is a transaction, which ends with the method. Remove "scope", or ` +
            "use a backend with leases, such as Redis or the SQL strategy 'lease'.",
        );
      }
      const isHandler = [ROUTE, RESOLVER, PATTERNS].some((key) => Reflect.hasMetadata(key, method));
      if (areGlobalsOutside && isHandler && outlasting.length > 0 && ref.service?.canRetain) uncovered.push(where);
      const advice = locks[0]!.instance === ref.instance && (adviceForJob(each) ?? adviceForClientStream(each));
      if (advice) logger.warn(`${where} ${advice}`);
    }
  }
  if (uncovered.length === 0) return;
  const [cause, remedy] = globals.some((each) => each instanceof LockInterceptor)
    ? ['Since @nestjs/core runs another interceptor before LockInterceptor', '']
    : ['With globalInterceptor: false', 'remove the option or '];
  logger.warn(
    `${cause}, the locks of ${uncovered.join(', ')} do not cover the global interceptors. If one of those commits ` +
      `a transaction, ${remedy}move that interceptor to the controller. Otherwise, set scope: 'method' on these locks.`,
  );
}

/** Warns about methods with `once` if the backend cannot record successes, since every call of those methods would fail. */
export function warnIfOnceUnsupported(modules: ModulesContainer, ref: LockServiceRef): void {
  const token = getLockBackendToken(ref.instance);
  const backend = [...modules.values()]
    .map(({ providers }) => providers.get(token)?.instance as LockBackend | undefined)
    .find(Boolean);
  if (!backend || canRemember(backend)) return;
  const locks = [...classesWith(modules, ref)].flatMap(lockedMethodsOf).flatMap((method) => method.locks);
  const names = new Set(
    locks.filter(({ once, instance }) => once !== undefined && instance === ref.instance).map(({ where }) => where),
  );
  if (names.size === 0) return;
  loggerOf('LockModule').warn(
    `${[...names].join(' and ')} cannot run: "once" needs a backend that remembers what was done, and "${backend.name}" does not. ` +
      "Use Redis, or a SQL backend with the strategy 'lease' or 'transaction'.",
  );
}

function adviceForJob({ method, locks }: MethodLocks): string | undefined {
  if (!isRepeated(method) || locks.some(({ hasBusyPolicy }) => hasBusyPolicy)) return undefined;
  const { template, hasFilledKeys } = locks[0]!;
  const key = hasFilledKeys && !template.includes(',') ? `'${template}'` : 'key';
  return (
    'is scheduled, and every instance waits for its lock and then runs it, one after the other. To run it once per tick, write ' +
    `@DistributedLock(${key}, { onBusy: 'skip', minHold: '5s' }), with "minHold" shorter than the interval, or set "once" to half the ` +
    'interval. If every instance should run it, set "waitTimeout".'
  );
}

/** Returns a warning if a `@GrpcStreamMethod` can lose messages: Nest emits them while the returned Observable still awaits the lock. */
function adviceForClientStream({ method, locks }: MethodLocks): string | undefined {
  const patterns = [Reflect.getMetadata(PATTERNS, method)].flat() as readonly ({ streaming?: unknown } | undefined)[];
  const isClientStream = patterns.some((pattern) => pattern?.streaming === 'rx_stream');
  const isLate = locks.some(({ returns, scope }) => returns === 'observable' && scope !== 'request');
  if (!isClientStream || !isLate || types.isProxy(method)) return undefined;
  return "loses the messages that a gRPC client streams before the lock is acquired. Set scope: 'request' on its lock.";
}
