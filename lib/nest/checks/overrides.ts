import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';
import type { LockServiceRef } from '../container/lock-service-ref';
import { getServiceRefKey, LOCKED_BY } from '../container/lock.tokens';
import { classesWith, isTestingModule, nameOf, parent } from '../container/provided-instances';
import { locksOn } from '../methods/method-locks';

const FOR_METHOD =
  'If it calls "super", omit "once": that call joins the lock, and keeps its own "once". ' +
  'Any other call that it awaits under the same key then needs "reentrant: true".';

const FOR_JOB =
  'It then takes the tick even if it returns early, so move any check of the instance to the option "disabled" of ' +
  '@Cron. If the override is not scheduled, write @DistributedLock instead of @OncePerTick.';

/** Yields a message for each method that overrides a locked method, and would run without a lock. */
export function* findUnlockedOverrides(modules: ModulesContainer, ref: LockServiceRef): Generator<string> {
  // In a module of `@nestjs/testing`, such a method is a fake or a spy.
  if (isTestingModule(modules)) return;

  for (const prototype of classesWith(modules, ref)) {
    for (const { property, subclass, base } of unlockedOverrides(prototype, getServiceRefKey(ref.instance))) {
      const name = String(property);
      const isJob = locksOn(Reflect.get(base, property)).some(({ job }) => job);
      yield (
        `${nameOf(subclass)}.${name} overrides the locked ${nameOf(base)}.${name} but is not locked itself. ` +
        `Give it the same lock decorators, with the same keys and options. ${isJob ? FOR_JOB : FOR_METHOD}`
      );
    }
  }
}

interface Override {
  readonly property: PropertyKey;
  /** The prototype that has the undecorated method. */
  readonly subclass: object;
  /** The prototype that has the locked method. */
  readonly base: object;
}

/** Yields the undecorated methods that override a method with a lock of the `LockModule` that `refKey` names. */
function* unlockedOverrides(prototype: object, refKey: symbol): Generator<Override> {
  const unlocked = new Map<PropertyKey, object>();
  const locked = new Set<PropertyKey>();

  for (let level: object | null = prototype; level && level !== Object.prototype; level = parent(level)) {
    for (const property of Reflect.ownKeys(level)) {
      if (locked.has(property)) continue;

      const lockedBy: unknown = Reflect.getOwnMetadata(LOCKED_BY, level, property);
      if (lockedBy === undefined) {
        if (!wrapsLockedMethod(level, property)) unlocked.set(property, level);
        continue;
      }

      locked.add(property);
      const subclass = unlocked.get(property);
      if (subclass && lockedBy === refKey) yield { property, subclass, base: level };
    }
  }
}

/** Checks for the wrapper that a tracing library puts around an inherited method, with a copy of its metadata. */
function wrapsLockedMethod(prototype: object, property: PropertyKey): boolean {
  return locksOn(Object.getOwnPropertyDescriptor(prototype, property)?.value).length > 0;
}
