import { setImmediate, systemClock } from '../../../core/runtime/clock';
import { isCluster, type OwnRedisClient } from './client';

/**
 * Replaces connections that have died silently, for example behind a firewall while a serverless function was frozen.
 * ioredis would use them until TCP times out, after about 15 minutes. Its `socketTimeout` would need a timer per
 * command.
 */
export class ConnectionProbe {
  /** When the running check began, and when a reply to an earlier command last arrived. */
  #startedAt = -Infinity;
  #repliedAt = 0;

  constructor(
    private readonly client: OwnRedisClient,
    /** How long a reply may take, in ms. */
    private readonly timeout: number,
  ) {}

  /**
   * Reports a reply to a command that was sent at `sentAt`. A connection answers in order, so a reply to a command that
   * precedes the probe comes from a connection that is alive but has a backlog. On a Cluster, a silent node is then
   * replaced when that backlog has ended.
   */
  onReply(sentAt: number): void {
    if (sentAt <= this.#startedAt) this.#repliedAt = systemClock.now();
  }

  /** Checks all connections, unless a check is already running. */
  check(): void {
    if (this.#startedAt > -Infinity) return;
    const now = systemClock.now();
    this.#repliedAt = now;
    this.#startedAt = now;

    const { client } = this;
    const nodes = (isCluster(client) ? client.nodes('all') : [client]) as OwnRedisClient[];
    const reconnects = nodes.map(ping);

    const finish = (): void => {
      const left = this.#repliedAt + this.timeout - systemClock.now();
      if (left > 0) {
        // `setImmediate` lets the client first read the replies that arrived while the event loop was blocked.
        systemClock.setTimeout(() => setImmediate(finish), left).unref?.();
        return;
      }

      this.#startedAt = -Infinity;
      for (const reconnectIfDead of reconnects) reconnectIfDead();
    };
    finish();
  }
}

/**
 * Sends a command to a node. Returns a function to call later, which reconnects the node if it has still not answered.
 */
function ping(node: OwnRedisClient): () => void {
  const { status } = node;
  let isAlive = status !== 'ready' && status !== 'connect'; // a node that is not connected needs no forced reconnection
  const onAnswer = (): void => {
    isAlive = true;
  };
  if (status === 'ready') node.info().then(onAnswer, onAnswer);

  return () => {
    if (!isAlive && node.status === status) node.disconnect(true);
  };
}
