import type { ModulesContainer } from '@nestjs/core';
import { ledMethods } from './leader.decorator';
import type { LockServiceRef } from './lock-service-ref';
import { lockedMethodsOf } from './method-locks';
import { loggerOf } from './nest-copies';
import { classesWith, nameOf } from './provided-instances';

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
    const locks = lockedMethodsOf(prototype).flatMap((method) => method.locks);
    for (const { property, template, instance, options, once, hasFilledKeys } of locks) {
      if (instance !== ref.instance || once === undefined || !hasFilledKeys) continue;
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

/** The same for templates that can give the same key, whatever their parameters are called. */
function shapeOf(template: string): string {
  const shape = template.replace(/\{[^}]*\}/g, '{}');
  return /[\p{L}\p{N}]/u.test(shape) ? shape : template; // ids alone may be those of different things
}
