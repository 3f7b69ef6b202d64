import type { ModulesContainer } from '@nestjs/core';
import type { LockBackend } from '../../core/backend';
import { checkCapability } from '../../core/capabilities';
import type { LockServiceRef } from '../container/lock-service-ref';
import { instancesWith, nameOf, parent } from '../container/provided-instances';
import { leaderMethodsOf } from '../decorators/leader.decorator';
import { mistakeOf } from './mistake-of';

/** Yields a message for each `@Leader` method that could never run. */
export function* checkLeaders(
  modules: ModulesContainer,
  ref: LockServiceRef,
  backend: LockBackend | undefined,
): Generator<string> {
  const methodsByKey = new Map<string, string>();

  for (const { instance, isSingleton } of instancesWith(modules, ref)) {
    const prototype = parent(instance)!;
    for (const [property, { key, instance: moduleName }] of leaderMethodsOf(prototype)) {
      if (moduleName !== ref.instance) continue;

      const where = `${nameOf(prototype)}.${String(property)}`;
      if (backend) yield* mistakeOf(() => checkCapability(backend, 'leadership', `@Leader on ${where}`));
      if (!isSingleton) {
        yield `@Leader cannot run ${where}: its class is transient or request-scoped. Move the method to another class.`;
      }

      const other = methodsByKey.getOrInsert(key, where);
      if (other === where) continue;

      yield (
        `${other} and ${where} have the same key "${key}" for @Leader, so only one of them would run. ` +
        'Give each its own key. They can then run on different instances.'
      );
    }
  }
}
