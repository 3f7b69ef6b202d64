import type { OwnRedisClient } from '../connection/client';

/** How long replicas are waited for if nothing can be done without them, in ms. Other commands wait meanwhile. */
const WAIT = 200;

export interface Heartbeat {
  /** On the local clock. */
  readonly sentAt: number;
  /** The server's time, in ms. */
  readonly time: number;
}

/** How many of the replicas make a majority of the servers, together with the primary. */
export function majorityOf(replicas: number): number {
  return Math.max(1, Math.ceil(replicas / 2));
}

/** How many heartbeats may be unconfirmed. Older ones would be of no use. */
const MAX_HEARTBEATS = 32;

/**
 * Knows until when a server was the primary for sure: one that was replaced, or is cut off, has no replicas that confirm its latest writes.
 * A majority must.
 */
export class Confirmations {
  /** The latest heartbeats, and what the server had written before each. */
  #heartbeats: readonly (Heartbeat & { readonly written: number })[] = [];

  constructor(private readonly client: OwnRedisClient) {}

  /** To be called when there may be another server. */
  reset(): void {
    this.#heartbeats = [];
  }

  /** Returns the last heartbeat that they have confirmed since the last call. They confirm their writes once a second. */
  onHeartbeat(heartbeat: Heartbeat, written: string, applied: readonly string[]): Heartbeat | undefined {
    const byProgress = applied.map(Number).sort((a, b) => b - a);
    const known = byProgress[majorityOf(applied.length) - 1] ?? 0;
    const confirmed = this.#heartbeats.filter((each) => each.written < known);
    const others = this.#heartbeats.slice(confirmed.length).slice(-MAX_HEARTBEATS);
    this.#heartbeats = [...others, { ...heartbeat, written: Number(written) }];
    return confirmed.at(-1);
  }

  /** Asks them whether they know the last heartbeat. */
  async ask(applied: readonly string[]): Promise<boolean> {
    const needed = majorityOf(applied.length);
    const [answer] = (await this.client.pipeline([['wait', needed, WAIT]]).exec()) ?? [];
    if (answer?.[0]) throw answer[0] as Error;
    return Number(answer?.[1]) >= needed;
  }
}
