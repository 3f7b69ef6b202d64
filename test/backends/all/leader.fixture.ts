// Run by leaders.test.ts in a process of its own: stands for election, and says when it leads.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../lib/core/lock-service';
import type { LockServiceOptions } from '../../../lib/core/options';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';

/** One term of a leader, on the clock that all processes share, in ns. The second message of a term says when it ended. */
export interface Term {
  readonly token: string;
  readonly from: string;
  /** The last moment at which it said that it leads. */
  readonly to?: string;
}

const [backend, options, key] = JSON.parse(process.argv[2]!) as [BackendChoice, LockServiceOptions, string];
const locks = new LockService({ backend: makeBackend(backend), ...options });

const leadership = locks.lead(key, async ({ fencingToken, signal }) => {
  const term = { token: String(fencingToken), from: String(process.hrtime.bigint()) };
  let to = term.from;
  process.send!(term);
  while (!signal.aborted) {
    const now = String(process.hrtime.bigint()); // before it is asked: the process may be stopped in between
    if (leadership.isLeader) to = now;
    await sleep(1);
  }
  process.send!({ ...term, to });
});

process.on('SIGTERM', () => void locks.close().then(() => process.disconnect()));
