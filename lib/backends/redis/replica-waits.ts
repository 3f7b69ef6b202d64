import { isCluster, type OwnRedisClient } from './connection/client';
import { unavailable } from './connection/failures';
import type { Replicas } from './connection/options';

interface Pipeline {
  readonly commands: unknown[][];
  readonly replies: Promise<readonly (readonly [error: unknown, value?: unknown])[] | null>;
  isSent?: true;
}

/**
 * Runs commands, and waits for replicas on the same connection. WAIT blocks its connection, so simultaneous commands
 * share one WAIT, except on a Cluster, where a pipeline reaches only one node. A Cluster node therefore grants one lock
 * per round trip to its replicas.
 */
export class ReplicaWaits {
  /** The shared pipeline, from its first command until its replies have arrived. */
  #pipeline: Pipeline | undefined;

  /** @param onUnblocked - called when `isBlocked` has become false */
  constructor(
    private readonly client: OwnRedisClient,
    private readonly replicas: Replicas,
    private readonly onUnblocked: () => void,
  ) {
    client.on('close', () => this.#end());
  }

  /** Whether a WAIT is pending. New commands should then be held back, so that they can share the next one. */
  get isBlocked(): boolean {
    return this.#pipeline !== undefined;
  }

  /** Resolves with the command's reply, and with an error if too few replicas have confirmed the command. */
  async run(command: unknown[]): Promise<{ values: unknown; unconfirmed: Error | undefined }> {
    const { atLeast, timeout } = this.replicas;
    const pipeline = this.#pipeline && !this.#pipeline.isSent ? this.#pipeline : this.#open();
    const index = pipeline.commands.length;
    pipeline.commands.push(command);

    const replies = (await pipeline.replies)!;
    const [scriptError, values] = replies[index]!;
    const [waitError, confirmed] = replies.at(-1)!;
    const error = scriptError ?? waitError;
    if (error) throw error as Error;

    const what = `Only ${Number(confirmed)} of ${atLeast} replicas confirmed the lock within ${timeout} ms`;
    return { values, unconfirmed: Number(confirmed) < atLeast ? unavailable(what) : undefined };
  }

  #open(): Pipeline {
    const { atLeast, timeout } = this.replicas;
    const send = (): Pipeline['replies'] => {
      pipeline.isSent = true;
      return this.client.pipeline([...pipeline.commands, ['wait', atLeast, timeout]]).exec();
    };
    const pipeline: Pipeline = { commands: [], replies: Promise.resolve().then(send) };

    const end = (): void => {
      if (this.#pipeline === pipeline) this.#end();
    };
    pipeline.replies.then(end, end);
    if (!isCluster(this.client)) this.#pipeline = pipeline;
    return pipeline;
  }

  #end(): void {
    this.#pipeline = undefined;
    this.onUnblocked();
  }
}
