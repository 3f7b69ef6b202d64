import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../../core/errors';
import { isOfOtherVersion, VERSION } from '../../core/runtime/copies';
import { nameOf, parent, wrappersOf } from '../container/provided-instances';

/**
 * Rejects the decorators of other versions of nestlock. This `LockModule` would ignore them, so that a leader, for
 * example, would never run.
 *
 * @throws LockConfigError
 */
export function rejectOtherVersions(modules: ModulesContainer): void {
  const prototypes = new Set<object>();
  for (const { instance } of wrappersOf(modules)) {
    if (types.isProxy(instance)) continue; // a proxy may throw outside a request
    for (let level = parent(Object(instance) as object); level; level = parent(level)) prototypes.add(level);
  }

  const foreign = [...prototypes].filter((prototype) => Object.getOwnPropertySymbols(prototype).some(isOfOtherVersion));
  if (foreign.length === 0) return;

  const classes = new Set(foreign.map(nameOf));
  classes.delete('SetupCheck'); // the interceptor that each decorator adds
  throw new LockConfigError(
    `LockModule is of nestlock ${VERSION}, but these classes use another version: ${[...classes].join(', ')}. ` +
      'Depend on one version in all packages. "npm ls nestlock" lists the installed versions.',
  );
}
