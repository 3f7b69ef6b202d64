import { setImmediate, systemClock } from '../../../core/runtime/clock';
import { isCluster, type OwnRedisClient } from './client';

/** Replaces connections that have died silently. ioredis would use them until TCP times out, after about 15 minutes. */
export class ConnectionProbe {
  #isChecking = false;

  constructor(
    private readonly client: OwnRedisClient,
    /** How long a reply may take, in ms. */
    private readonly timeout: number,
  ) {}

  /** Checks all connections, unless a check is already running. */
  check(): void {
    if (this.#isChecking) return;
    this.#isChecking = true;
    const { client } = this;
    const nodes = (isCluster(client) ? client.nodes('all') : [client]) as OwnRedisClient[];
    const reconnects = nodes.map(ping);
    const finish = (): void => {
      this.#isChecking = false;
      for (const reconnectIfDead of reconnects) reconnectIfDead();
    };
    // `setImmediate` lets the client first read the replies that arrived while the event loop was blocked.
    systemClock.setTimeout(() => setImmediate(finish), this.timeout).unref?.();
  }
}

/** Sends a command to a node. Returns a function to call later, which reconnects the node if it has still not answered. */
function ping(node: OwnRedisClient): () => void {
  const { status } = node;
  let isAlive = status !== 'ready' && status !== 'connect'; // a node that is not connected needs no forced reconnection
  const onAnswer = (): void => void (isAlive = true);
  if (status === 'ready') node.info().then(onAnswer, onAnswer);
  return () => {
    if (!isAlive && node.status === status) node.disconnect(true);
  };
}
