// A child process of leaders.test.ts: takes part in the leader election, and reports its terms as leader to the parent.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../lib/core/lock-service';
import type { LockServiceOptions } from '../../../lib/core/options';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';

/**
 * A period in which this process is the leader. Sent to the parent when the period starts, and again with `to` when it ends. Times are
 * `process.hrtime` values in ns, which are comparable across processes.
 */
export interface Term {
  readonly token: string;
  readonly from: string;
  /** The last time at which `isLeader` was true. */
  readonly to?: string;
}

const [backend, options, key] = JSON.parse(process.argv[2]!) as [BackendChoice, LockServiceOptions, string];
const locks = new LockService({ backend: makeBackend(backend), ...options });

const leadership = locks.lead(key, async ({ fencingToken, signal }) => {
  const term = { token: String(fencingToken), from: String(process.hrtime.bigint()) };
  let to = term.from;
  process.send!(term);
  while (!signal.aborted) {
    const now = String(process.hrtime.bigint()); // read before `isLeader`: the process may be paused in between
    if (leadership.isLeader) to = now;
    await sleep(1);
  }
  process.send!({ ...term, to });
});

process.on('SIGTERM', () => void locks.close().then(() => process.disconnect!()));
