import type { LockBackend, LockHolder, LockState } from '../../core/backend';
import { type Clock, sleep } from '../../core/runtime/clock';
import type { Timeouts } from '../kit/timeouts';
import { waitForSession } from './check-server';
import { Code } from './client';
import { type Contenders, contendersIn } from './contenders';
import { hasCode, isConnectionLoss, notConnected, unavailable } from './failures';
import type { ZooKeeperSettings } from './options';
import { join, keyOf, nodeNameOf } from './paths';
import type { Requests } from './requests';
import type { Sessions } from './sessions';

/** The delay before a request is repeated after the connection was lost, in ms. */
const RETRY_DELAY = 20;
/** How many locks `list` inspects at once. */
const LIST_BATCH = 100;

/**
 * Implements `inspect`, `list` and `free` for nestlock's and Curator's locks. Tolerates unrelated nodes below the root.
 */
export class OperatorCalls {
  constructor(
    private readonly sessions: Sessions,
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
    private readonly timeouts: Timeouts,
  ) {}

  inspect(key: string): Promise<LockState> {
    return this.#run((requests) => this.#inspect(requests, key));
  }

  async *list(prefix: string): ReturnType<NonNullable<LockBackend['list']>> {
    const { root } = this.settings;
    const nodes = await this.#run((requests) => requests.inspectChildren(root).catch(ignoreNoNode));
    const names = nodes?.names ?? [];
    const keys = names.map(keyOf).filter((key): key is string => key?.startsWith(prefix) === true);

    for (let i = 0; i < keys.length; i += LIST_BATCH) {
      const batch = keys.slice(i, i + LIST_BATCH);
      const inspect = (key: string) => this.#run((requests) => this.#inspect(requests, key).catch(ignoreNoAuth));
      const states = await Promise.all(batch.map(inspect));
      for (const [at, state] of states.entries()) {
        const isInUse = state !== undefined && state.holders.length + state.waiters > 0;
        if (isInUse) yield { key: batch[at]!, ...state };
      }
    }
  }

  free(key: string): Promise<boolean> {
    const path = this.#pathOf(key);
    let holders: Contenders['holders'] | undefined; // read only once, so that a retry cannot remove the next holder
    return this.#run(async (requests) => {
      holders ??= (await contendersAt(path, requests)).holders;
      await Promise.all(holders.map(({ name }) => requests.remove(join(path, name)).catch(ignoreNoNode)));
      return holders.length > 0;
    });
  }

  async #inspect(requests: Requests, key: string): Promise<LockState> {
    const path = this.#pathOf(key);
    const { holders, waiters } = await contendersAt(path, requests);

    const reading = holders.map(async ({ name, mode }): Promise<readonly LockHolder[]> => {
      const node = await dataAt(join(path, name), requests).catch(ignoreNoNode);
      return node ? [{ label: node.data || undefined, mode, fencingToken: undefined, remainingTime: undefined }] : [];
    });
    const found = await Promise.all(reading);
    return { holders: found.flat(), waiters };
  }

  #pathOf(key: string): string {
    return join(this.settings.root, nodeNameOf(key));
  }

  /**
   * Runs the operation, and retries it if the connection is lost.
   *
   * @throws LockUnavailableError after `commandTimeout`
   */
  #run<T>(operation: (requests: Requests) => Promise<T>): Promise<T> {
    const { commandTimeout } = this.settings;
    const late = (): Error => {
      const { isUsable, problem } = this.sessions.current;
      if (!isUsable) return this.#notConnected(problem);
      return unavailable(`ZooKeeper did not answer within ${commandTimeout} ms`, problem);
    };

    const deadline = this.clock.now() + commandTimeout;
    return this.timeouts.limit(commandTimeout, this.#runWithRetries(operation, deadline), late);
  }

  #notConnected(problem: unknown): Error {
    return notConnected(this.settings.connect, this.settings.commandTimeout, problem);
  }

  async #runWithRetries<T>(operation: (requests: Requests) => Promise<T>, deadline: number): Promise<T> {
    for (;;) {
      const session = await waitForSession(this.sessions, this.settings.commandTimeout);
      if (!session.isUsable) throw this.#notConnected(session.problem);

      try {
        return await operation(session.requests);
      } catch (error) {
        const isTemporary = isConnectionLoss(error) && this.clock.now() < deadline;
        if (!isTemporary) throw unavailable('ZooKeeper refused the request', error);
        await sleep(this.clock, RETRY_DELAY);
      }
    }
  }
}

async function contendersAt(path: string, requests: Requests): Promise<Contenders> {
  const listing = await requests.inspectChildren(path).catch(ignoreNoNode);
  return contendersIn(listing?.names ?? []);
}

/** Reads a node's data. `data` is `undefined` if the node's ACL denies access. */
async function dataAt(path: string, requests: Requests): Promise<{ readonly data?: string | undefined }> {
  return { data: await requests.inspectData(path).catch(ignoreNoAuth) };
}

function ignoreNoNode(error: unknown): undefined {
  if (!hasCode(error, Code.noNode)) throw error;
}

function ignoreNoAuth(error: unknown): undefined {
  if (!hasCode(error, Code.noAuth)) throw error;
}
