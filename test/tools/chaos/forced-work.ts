import type { BackendChoice } from '../../support/processes/backend-choice';
import { WorkLog } from '../../support/work-log';
import type { Deployment } from './deployment';

/**
 * Makes the members take the code paths of a burst for every request: batches in SQL, and the backlog in ZooKeeper.
 *
 * @param expected - the names that the members must record. See `WorkLog`
 */
export function withForcedWork(deployment: Deployment, expected: readonly string[]): Deployment {
  const log = new WorkLog();
  return {
    ...deployment,
    async link() {
      const link = await deployment.link();
      const [kind, options] = link.backend;
      return { ...link, backend: [kind, options, log.file] as BackendChoice };
    },
    missingWork: () => log.missing(expected).map((name) => `no ${name} has succeeded`),
    stop() {
      log.delete();
      return deployment.stop();
    },
  };
}
