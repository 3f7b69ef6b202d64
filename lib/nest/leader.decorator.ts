import 'reflect-metadata';
import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { isObservable } from 'rxjs';
import { checkNames, defaultsOf, nonEmptyText, warnOfMistake } from '../core/input/checks';
import { LockConfigError } from '../core/errors';
import type { Lock } from '../core/lock';
import { CALL_OPTIONS, resolveCall, SERVICE_OPTIONS } from '../core/input/options';
import type { LeadOptions } from '../core/options';
import { checkCalled, methodOf } from './decorated-method';
import { injectRef, type LockServiceRef } from './lock-service-ref';
import { checkInstance } from './lock.tokens';
import { instancesWith, parent } from './provided-instances';
import { checkSetup } from './setup-check';

/** Options of `@Leader`. */
export interface LeaderOptions extends LeadOptions {
  /** The name of the `LockModule` registration to use: its `instance` option. Default: the unnamed module. */
  instance?: string | undefined;
}

interface Led {
  readonly key: string;
  readonly instance: string | undefined;
  readonly options: LeadOptions;
}

/** A method that `@Leader` can decorate. */
type Work = (lock: Lock) => unknown;

const LED = Symbol.for('nestlock: leader');

/**
 * Runs the method only in the elected leader among all instances that use this key: see `LockService.lead`. The election starts after the
 * application has started, and the method receives the lock. The class must be a singleton provider or controller.
 *
 * @throws LockConfigError when the class is defined, if an argument is invalid
 * @example
 * \@Leader('mail-relay')
 * async relay({ signal }: Lock) {
 *   while (!signal.aborted) await this.sendNext();
 * }
 */
export function Leader(key: string, input: LeaderOptions = {}) {
  checkCalled('@Leader', arguments);
  nonEmptyText('key', key);
  const { instance, ...options } = checkNames('@Leader', input, { ...CALL_OPTIONS.lead, instance: 1 });
  checkInstance(instance);
  resolveCall('lead', options, defaultsOf(SERVICE_OPTIONS));
  return <T extends Work>(target: object, property: string | symbol, descriptor: TypedPropertyDescriptor<T>): void => {
    const { where } = methodOf('@Leader', target, property, descriptor);
    if (Reflect.hasOwnMetadata(LED, target, property))
      warnOfMistake('ARGUMENT', `${where} has @Leader twice. Only the upper one counts.`);
    Reflect.defineMetadata(LED, { key, instance, options } satisfies Led, target, property);
    injectRef(target, instance);
    checkSetup(where, instance, { needsModule: true })(target, property, descriptor);
  };
}

/** Starts the elections for the methods of all instances with this ref. @throws LockConfigError if one can never run */
export function lead(modules: ModulesContainer, ref: LockServiceRef): void {
  const known = new Map<string, string>();
  const started = new Set<object>();
  for (const { instance, isSingleton } of instancesWith(modules, ref)) {
    if (started.has(instance)) continue;
    started.add(instance);
    for (const [property, { key, instance: setup, options }] of ledMethods(parent(instance)!)) {
      if (setup !== ref.instance) continue;
      const where = `${instance.constructor.name}.${String(property)}`;
      if (!isSingleton) {
        throw new LockConfigError(
          `@Leader cannot run ${where}: its class is transient or request-scoped. Move the method to another class.`,
        );
      }
      const other = known.get(key) ?? where;
      if (other !== where) {
        throw new LockConfigError(
          `${other} and ${where} have the same key "${key}" for @Leader, so only one of them would run. ` +
            'Use different keys, or call both from one method.',
        );
      }
      known.set(key, where);
      const body = Object.assign((lock: Lock) => work(instance, property, lock, where), {
        method: { where, template: key },
      });
      ref.service?.lead?.(key, body, options); // a mock may have no lead()
    }
  }
}

async function work(instance: object, property: PropertyKey, lock: Lock, where: string): Promise<void> {
  const result = await (instance as Record<PropertyKey, Work>)[property]!(lock);
  if (!isObservable(result) && !types.isGeneratorObject(result)) return;
  throw new LockConfigError(`${where} returned an Observable or a generator, which would never run. Return a promise.`);
}

/** Includes methods that override a decorated one. */
export function ledMethods(prototype: object): ReadonlyMap<PropertyKey, Led> {
  const found = new Map<PropertyKey, Led>();
  for (let level: object | null = prototype; level; level = parent(level)) {
    for (const property of Reflect.ownKeys(level)) {
      const led = Reflect.getMetadata(LED, prototype, property as string) as Led | undefined;
      if (led) found.set(property, led);
    }
  }
  return found;
}
