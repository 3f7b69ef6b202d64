import type { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../../core/errors';
import { JOB_WITH_LOCK_PAGE, ONCE_KEYS_PAGE } from '../../core/runtime/manual';
import { leaderMethodsOf } from '../decorators/leader.decorator';
import { hasTransactionLocks, type LockServiceRef } from '../container/lock-service-ref';
import type { LockedMethod } from '../methods/locked-method';
import { lockedMethodsOf } from '../methods/method-locks';
import { loggerOf } from '../container/nest-copies';
import { classesWith, nameOf } from '../container/provided-instances';

/** The methods with `once` or `@OncePerTick` that use the same key. */
interface KeyUsers {
  readonly template: string;
  readonly names: string[];
  /** The methods without `reentrant: true`. If a `@Leader` method holds the same key, they would wait for its lock. */
  readonly waiting: string[];
  /** The method with `@OncePerTick`. */
  job?: string;
}

/**
 * Warns about methods with `once` that share a key with each other (one success skips them all) or with a
 * `@Leader` method.
 *
 * @throws LockConfigError if two methods with `@OncePerTick` share a key
 */
export function warnOfSameKeys(modules: ModulesContainer, ref: LockServiceRef): void {
  const methods = new Map<string, KeyUsers>();
  const leaders = new Map<string, string>();

  for (const prototype of classesWith(modules, ref)) {
    const name = (property: PropertyKey): string => `${nameOf(prototype)}.${String(property)}`;

    const locks = lockedMethodsOf(prototype).flatMap((method) => method.locks);
    for (const locked of locks) {
      const isRecorded = locked.once !== undefined || locked.job;
      if (locked.instance !== ref.instance || !isRecorded || !locked.hasFilledKeys) continue;
      addKeyUser(methods, locked, name(locked.property));
    }

    for (const [property, { key, instance }] of leaderMethodsOf(prototype)) {
      if (instance === ref.instance) leaders.set(key, name(property));
    }
  }

  logSharedKeys(methods, leaders, ref);
}

/** Adds a method to the users of its key. @throws LockConfigError if it is the second job with that key */
function addKeyUser(methods: Map<string, KeyUsers>, { template, options, job }: LockedMethod, name: string): void {
  const shape = shapeOf(template);
  const same = methods.get(shape) ?? { template, names: [], waiting: [] };
  if (job && same.job) {
    throw new LockConfigError(
      `${same.job} and ${name} have the same key "${template}" for @OncePerTick. Give each a new key. ` +
        `If they must not overlap, ${addLowerLock(JOB_WITH_LOCK_PAGE)}`,
    );
  }

  if (job) same.job = name;
  same.names.push(name);
  if (!options.reentrant) same.waiting.push(name);
  methods.set(shape, same);
}

/** Warns about each key that several methods use. `leaders` maps a key to the name of its `@Leader` method. */
function logSharedKeys(
  methods: ReadonlyMap<string, KeyUsers>,
  leaders: ReadonlyMap<string, string>,
  ref: LockServiceRef,
): void {
  const logger = loggerOf('LockModule');
  for (const [shape, { template, names, waiting }] of methods) {
    if (names.length > 1) {
      logger.warn(
        `${names.join(' and ')} have the same key "${template}" with "once", so when one of them has run, ` +
          'the others do not. If they do the same work, move it to one method. ' +
          'Otherwise, give each a new key that names its operation. Work that is done can then run once more. ' +
          `If they must not overlap, ${keepExclusion(ref)}`,
      );
    }

    const leader = leaders.get(shape);
    if (leader !== undefined && waiting.length > 0) {
      logger.warn(
        `${leader} holds the lock "${template}" while it is the leader, so ${waiting.join(' and ')} cannot run. ` +
          `Give ${waiting.join(' and ')} another key, so that it can run beside the leader's work.`,
      );
    }
  }
}

/** Returns the advice that keeps methods from overlapping after they have got different keys. */
function keepExclusion(ref: LockServiceRef): string {
  // Two decorators would begin two transactions, and concurrent calls would exhaust the connections.
  if (hasTransactionLocks(ref)) return `take the old key too, in the same transaction: see ${ONCE_KEYS_PAGE}.`;
  return addLowerLock(ONCE_KEYS_PAGE);
}

function addLowerLock(page: string): string {
  return (
    'add a @DistributedLock with the old key below each. ' +
    `For the "waitTimeout", "maxHold" and "instance" of both locks, see ${page}.`
  );
}

/** Removes the placeholder names, so that templates that can produce the same key compare equal. */
function shapeOf(template: string): string {
  const shape = template.replace(/\{[^}]*\}/g, '{}');
  // Without literal text, keep the names: '{userId}' and '{orderId}' are unrelated.
  return /[\p{L}\p{N}]/u.test(shape) ? shape : template;
}
