import type { OwnRedisClient } from '../connection/client';

/**
 * How long the WAIT command waits for replicas to confirm a heartbeat, in ms.
 * WAIT blocks the other commands on the connection.
 */
const WAIT = 200;

export interface Heartbeat {
  /** When the heartbeat was sent, on the local clock. */
  readonly sentAt: number;
  /** The server's time, in ms. */
  readonly time: number;
}

/** Returns how many replicas are needed to form a majority of the servers together with the primary. */
export function majorityOf(replicas: number): number {
  return Math.max(1, Math.ceil(replicas / 2));
}

/** How many unconfirmed heartbeats are kept. Older heartbeats would be too old to confirm the primary. */
const MAX_HEARTBEATS = 32;

/**
 * Tracks the latest time at which the server was provably the primary. The proof is a heartbeat that a majority of the
 * servers has applied: a primary that was replaced or partitioned has no such majority for its latest writes.
 */
export class Confirmations {
  /** The unconfirmed heartbeats, each with the primary's replication offset just before it. */
  #heartbeats: readonly (Heartbeat & { readonly written: number })[] = [];

  constructor(private readonly client: OwnRedisClient) {}

  /** Discards all heartbeats. Call it when the client may be connected to another server. */
  reset(): void {
    this.#heartbeats = [];
  }

  /**
   * Records a heartbeat, and returns the latest earlier heartbeat that is newly confirmed, if any. `written` is the
   * primary's replication offset, and `applied` has each replica's offset. Confirmations lag, since replicas report
   * their offsets only once a second.
   */
  onHeartbeat(heartbeat: Heartbeat, written: string, applied: readonly string[]): Heartbeat | undefined {
    const byProgress = applied.map(Number).sort((a, b) => b - a);
    const known = byProgress[majorityOf(applied.length) - 1] ?? 0;
    const confirmed = this.#heartbeats.filter((each) => each.written < known);

    const others = this.#heartbeats.slice(confirmed.length).slice(-MAX_HEARTBEATS);
    this.#heartbeats = [...others, { ...heartbeat, written: Number(written) }];
    return confirmed.at(-1);
  }

  /** Checks with WAIT whether enough replicas have received the last heartbeat. */
  async ask(applied: readonly string[]): Promise<boolean> {
    const needed = majorityOf(applied.length);
    const replies = await this.client.pipeline([['wait', needed, WAIT]]).exec();
    const [error, confirmed] = replies?.[0] ?? [];
    if (error) throw error as Error;
    return Number(confirmed) >= needed;
  }
}
