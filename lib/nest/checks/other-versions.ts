import type { ModulesContainer } from '@nestjs/core';
import { isOfOtherVersion, VERSION } from '../../core/runtime/copies';
import { nameOf, parent, wrappersOf } from '../container/provided-instances';

/**
 * Yields a message if classes have decorators of another version of nestlock. This `LockModule` would ignore them, so
 * that a leader, for example, would never run.
 */
export function* findOtherVersions(modules: ModulesContainer): Generator<string> {
  const classes = new Set([...wrappersOf(modules)].flatMap(({ instance }) => foreignClassesOf(instance)));
  if (classes.size === 0) return;

  yield (
    `LockModule is of nestlock ${VERSION}, but these classes use another version: ${[...classes].join(', ')}. ` +
    'Depend on one version in all packages. "npm ls nestlock" lists the installed versions.'
  );
}

/** Returns the names of the instance's class and its base classes, if they have a decorator of another version. */
function foreignClassesOf(instance: unknown): string[] {
  const names: string[] = [];
  try {
    for (let level = parent(Object(instance) as object); level; level = parent(level)) {
      const isAddedInterceptor = hasForeignSymbol(level.constructor); // each decorator adds one
      if (hasForeignSymbol(level) && !isAddedInterceptor) names.push(nameOf(level));
    }
  } catch {
    // A proxy may throw outside a request.
  }
  return names;
}

function hasForeignSymbol(target: object): boolean {
  return Object.getOwnPropertySymbols(target).some(isOfOtherVersion);
}
