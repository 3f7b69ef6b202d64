import type { LockBackend, LockHolder, LockState } from '../../core/backend';
import { type Clock, sleep } from '../../core/runtime/clock';
import type { Timeouts } from '../kit/timeouts';
import { firstSession } from './check-server';
import { Code } from './client';
import { type Contenders, contendersIn } from './contenders';
import { hasCode, notConnected, unavailable, ZooKeeperError } from './failures';
import type { ZooKeeperSettings } from './options';
import { join, keyOf, nodeNameOf } from './paths';
import type { Requests } from './requests';
import type { Sessions } from './sessions';

/** The delay before a request is repeated after the connection was lost, in ms. */
const RETRY_DELAY = 20;

/** What operators ask, about locks of nestlock and of Curator. There may be any other nodes below the root. */
export class OperatorCalls {
  constructor(
    private readonly sessions: Sessions,
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
    private readonly timeouts: Timeouts,
  ) {}

  inspect(key: string): Promise<LockState> {
    return this.#ask((requests) => this.#inspect(requests, key));
  }

  async *list(prefix: string): ReturnType<NonNullable<LockBackend['list']>> {
    const { root } = this.settings;
    const nodes = await this.#ask((requests) => requests.children(root).catch(orNone));
    for (const name of nodes?.names ?? []) {
      const key = keyOf(name);
      if (key?.startsWith(prefix) !== true) continue;
      const state = await this.#ask((requests) => this.#inspect(requests, key).catch(orHidden));
      if (state && state.holders.length + state.waiters > 0) yield { key, ...state };
    }
  }

  free(key: string): Promise<boolean> {
    const path = this.#pathOf(key);
    let holders: Contenders['holders'] | undefined; // kept, since a repeated request must not end the lock of the next one
    return this.#ask(async (requests) => {
      holders ??= (await contendersAt(path, requests)).holders;
      await Promise.all(holders.map(({ name }) => requests.remove(join(path, name)).catch(orNone)));
      return holders.length > 0;
    });
  }

  async #inspect(requests: Requests, key: string): Promise<LockState> {
    const path = this.#pathOf(key);
    const { holders, waiters } = await contendersAt(path, requests);
    const reading = holders.map(async ({ name, mode }): Promise<readonly LockHolder[]> => {
      const node = await dataAt(join(path, name), requests).catch(orNone);
      return node ? [{ label: node.data || undefined, mode, fencingToken: undefined, remainingTime: undefined }] : [];
    });
    return { holders: (await Promise.all(reading)).flat(), waiters };
  }

  #pathOf(key: string): string {
    return join(this.settings.root, nodeNameOf(key));
  }

  /** Repeats the question if the connection is lost. @throws LockUnavailableError after `commandTimeout` */
  #ask<T>(question: (requests: Requests) => Promise<T>): Promise<T> {
    const { commandTimeout } = this.settings;
    const late = (): Error => {
      const { isUsable, problem } = this.sessions.current;
      if (!isUsable) return this.#notConnected(problem);
      return unavailable(`ZooKeeper did not answer within ${commandTimeout} ms`, problem);
    };
    return this.timeouts.limit(commandTimeout, this.#answer(question, this.clock.now() + commandTimeout), late);
  }

  #notConnected(problem: unknown): Error {
    return notConnected(this.settings.connect, this.settings.commandTimeout, problem);
  }

  async #answer<T>(question: (requests: Requests) => Promise<T>, deadline: number): Promise<T> {
    for (;;) {
      const session = await firstSession(this.sessions, this.settings.commandTimeout);
      if (!session.isUsable) throw this.#notConnected(session.problem);
      try {
        return await question(session.requests);
      } catch (error) {
        const isTemporary = error instanceof ZooKeeperError && error.isConnectionLoss && this.clock.now() < deadline;
        if (!isTemporary) throw unavailable('ZooKeeper refused the request', error);
        await sleep(this.clock, RETRY_DELAY);
      }
    }
  }
}

async function contendersAt(path: string, requests: Requests): Promise<Contenders> {
  return contendersIn((await requests.children(path).catch(orNone))?.names ?? []);
}

/** Without `data` if only other users can read it. */
async function dataAt(path: string, requests: Requests): Promise<{ readonly data?: string | undefined }> {
  return { data: await requests.read(path).catch(orHidden) };
}

function orNone(error: unknown): undefined {
  if (!hasCode(error, Code.noNode)) throw error;
}

function orHidden(error: unknown): undefined {
  if (!hasCode(error, Code.noAuth)) throw error;
}
