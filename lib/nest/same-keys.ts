import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';
import { ledMethods } from './leader.decorator';
import type { LockServiceRef } from './lock-service-ref';
import type { LockedMethod } from './locked-method';
import { loggerOf } from './nest-copies';
import { classesWith, nameOf, parent } from './provided-instances';

/** Metadata key of methods with `once` whose key is a template. The value is their `LockedMethod`. */
export const DONE_ONCE = Symbol.for('nestlock: done once');

interface Sharing {
  readonly template: string;
  readonly names: string[];
  /** Those of methods that cannot join a lock. */
  readonly waiting: string[];
}

/** Warns about methods with `once` that share a key: what one of them has done counts as done by all. */
export function warnOfSameKeys(modules: ModulesContainer, ref: LockServiceRef): void {
  const methods = new Map<string, Sharing>();
  const leaders = new Map<string, string>();
  for (const prototype of classesWith(modules, ref)) {
    const name = (property: PropertyKey): string => `${nameOf(prototype)}.${String(property)}`;
    for (const [property, { template, instance, options }] of onceMethods(prototype)) {
      if (instance !== ref.instance) continue;
      const shape = shapeOf(template);
      const same = methods.get(shape) ?? { template, names: [], waiting: [] };
      same.names.push(name(property));
      if (!options.reentrant) same.waiting.push(name(property));
      methods.set(shape, same);
    }
    for (const [property, { key, instance }] of ledMethods(prototype))
      if (instance === ref.instance) leaders.set(key, name(property));
  }
  const logger = loggerOf('LockModule');
  for (const [shape, { template, names, waiting }] of methods) {
    if (names.length > 1)
      logger.warn(
        `${names.join(' and ')} have the same key "${template}" with "once", so when one of them has run, the others do not. ` +
          'Use different keys, or call all from one method.',
      );
    const leader = leaders.get(shape);
    if (leader !== undefined && waiting.length > 0)
      logger.warn(
        `${leader} has the lock "${template}" as long as it leads, and ${waiting.join(' and ')} cannot run. Use different keys.`,
      );
  }
}

/** An override without a lock does not count: there is another warning for it. */
function* onceMethods(prototype: object): Generator<[PropertyKey, LockedMethod]> {
  const seen = new Set<PropertyKey>();
  for (let level: object | null = prototype; level; level = parent(level)) {
    for (const property of Reflect.ownKeys(level)) {
      if (seen.has(property)) continue;
      seen.add(property);
      const once = Reflect.getOwnMetadata(DONE_ONCE, level, property) as LockedMethod | undefined;
      if (once) yield [property, once];
    }
  }
}

/** The same for templates that can give the same key, whatever their parameters are called. */
function shapeOf(template: string): string {
  const shape = template.replace(/\{[^}]*\}/g, '{}');
  return /[\p{L}\p{N}]/u.test(shape) ? shape : template; // ids alone may be those of different things
}
