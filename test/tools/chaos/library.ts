import { createRequire } from 'node:module';
import { join } from 'node:path';
import { LockLostError } from '../../../lib/core/errors';
import { LockService } from '../../../lib/core/lock-service';
import { SOURCE_BACKENDS } from '../../support/processes/backend-choice';

/** The parts of one version of nestlock that a member uses. */
export interface Library {
  readonly LockService: typeof LockService;
  readonly LockLostError: typeof LockLostError;
  readonly backends: typeof SOURCE_BACKENDS;
}

/**
 * Loads the release that is installed in `project`. Without a project, returns the sources.
 * Unlike `compat/load.ts`, this function is synchronous, because a member needs its library at the top level.
 */
export function loadLibrary(project: string | undefined): Library {
  if (project === undefined) return { LockService, LockLostError, backends: SOURCE_BACKENDS };

  const load = createRequire(join(project, 'package.json'));
  const main = load('nestlock') as Omit<Library, 'backends'>;
  const backends = Object.keys(SOURCE_BACKENDS).map((kind) => [kind, load(`nestlock/${kind}`)]);
  return { ...main, backends: Object.fromEntries(backends) as Library['backends'] };
}
