import { randomInt } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { type Clock, sleepUnref } from '../../core/runtime/clock';
import type { ZooKeeperSettings } from './options';

/** How long the DNS may take to answer, in ms. */
const LOOKUP_TIMEOUT = 1_000;

/** The servers' addresses, which are tried one at a time, in rounds, until a server accepts the session. */
export class Addresses {
  /** The result of the last successful lookup. */
  #known: readonly string[] = [];
  #untried: string[] = [];
  /** The number of passes through all addresses since the last successful connection. */
  #rounds = 0;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
  ) {}

  get count(): number {
    return this.#known.length;
  }

  get isRoundOver(): boolean {
    return this.#untried.length === 0;
  }

  /** A factor for timeouts and delays, which doubles with each pass through all addresses. */
  get backoff(): number {
    return 2 ** (this.#rounds - 1);
  }

  next(): string | undefined {
    return this.#untried.shift();
  }

  /** Resets the backoff after a successful connection, so that the next reconnect can try all addresses again. */
  reset(): void {
    this.#untried = [];
    this.#rounds = 0;
  }

  /** Starts a new pass through all addresses. Repeats the DNS lookup only if the previous pass failed or no address is known. */
  async nextRound(): Promise<void> {
    if (this.#rounds++ > 0 || this.count === 0) {
      const found = await this.#lookUp();
      if (found.length > 0) this.#known = found;
    }
    const { host_order_deterministic: isOrdered } = this.settings.options as { host_order_deterministic?: unknown };
    this.#untried = isOrdered ? [...this.#known] : shuffled(this.#known);
  }

  /** Resolves the host names. The client's own DNS lookup would block the event loop. */
  async #lookUp(): Promise<readonly string[]> {
    const found = this.settings.servers.map(async ({ host, port }) => {
      const looking = lookup(host, { all: true }).catch(() => []);
      const addresses = await Promise.race([looking, sleepUnref(this.clock, LOOKUP_TIMEOUT)]);
      return (addresses ?? []).map(({ address }) => `${address}:${port}`);
    });
    return (await Promise.all(found)).flat();
  }
}

function shuffled<T>(list: readonly T[]): T[] {
  const ranked = list.map((item) => ({ item, rank: randomInt(2 ** 32) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
