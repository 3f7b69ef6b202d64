import { randomInt } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type Clock, sleepUnref } from '../../core/runtime/clock';
import type { ZooKeeperSettings } from './options';

/** How long to wait for a DNS lookup before the addresses that are already known are used, in ms. */
const LOOKUP_TIMEOUT = 1_000;

/** The servers' addresses, which are tried one at a time, in rounds, until a server accepts the session. */
export class Addresses {
  /** The last known addresses of each configured server. */
  #found: (readonly string[])[] = [];
  /** The lookup in progress. There is at most one, because each occupies a thread of Node's pool. */
  #lookup: Promise<unknown> | undefined;
  #untried: string[] = [];
  #current: string | undefined;
  /** The number of passes through all addresses since the last successful connection. */
  #rounds = 0;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
  ) {}

  get #known(): string[] {
    return this.#found.flat();
  }

  get count(): number {
    return this.#known.length;
  }

  get isRoundOver(): boolean {
    return this.#untried.length === 0;
  }

  /** A factor for timeouts and delays, which doubles with each pass through all addresses. */
  get backoff(): number {
    return 2 ** Math.max(0, this.#rounds - 1);
  }

  next(): string | undefined {
    this.#current = this.#untried.shift();
    return this.#current;
  }

  /** Resets the backoff after a successful connection, so that the next reconnect can try all addresses again. */
  reset(): void {
    this.#untried = [];
    this.#rounds = 0;
  }

  /**
   * Starts a new pass through all addresses.
   * Repeats the DNS lookup only if the previous pass failed or no address is known.
   */
  async nextRound(): Promise<void> {
    const hasPreviousRoundFailed = this.#rounds > 0;
    this.#rounds++;
    if (hasPreviousRoundFailed || this.count === 0) await this.#refresh();

    const { host_order_deterministic: isOrdered } = this.settings.options as { host_order_deterministic?: unknown };
    this.#untried = isOrdered ? this.#known : shuffled(this.#known);
  }

  /**
   * Probes the other servers, or the only one, and makes the first that responds the next address.
   * Rejects if none responds in `ms`.
   */
  async selectResponsive(ms: number): Promise<void> {
    const isCandidate = (address: string): boolean => address !== this.#current || this.count === 1;
    const others = (): string[] => this.#known.filter(isCandidate);
    const probeAll = (addresses: string[]) => Promise.any(addresses.map((address) => probe(address, ms)));

    const known = others(); // probed at once, because the name server may have failed together with the silent server
    const probeNew = (): Promise<string> => {
      const added = others().filter((address) => !known.includes(address));
      return probeAll(added);
    };
    const responsive = await Promise.any([probeAll(known), this.#refresh().then(probeNew)]);
    this.#untried = [responsive];
  }

  async #refresh(): Promise<void> {
    this.#lookup ??= this.#lookUp().finally(() => {
      this.#lookup = undefined;
    });

    do {
      await Promise.race([this.#lookup, sleepUnref(this.clock, LOOKUP_TIMEOUT)]);
    } while (this.count === 0 && this.#lookup !== undefined);
  }

  /**
   * Resolves the host names, and applies each answer as it arrives.
   * The client's own DNS lookup would block the event loop.
   */
  async #lookUp(): Promise<void> {
    const lookups = this.settings.servers.map(async ({ host, port }, i) => {
      const answers = await lookup(host, { all: true });
      const addresses = answers.map(({ address }) => `${address}:${port}`);
      this.#found[i] = addresses;
      return addresses;
    });

    const results = await Promise.allSettled(lookups);
    const found = results.map((result) => (result.status === 'fulfilled' ? result.value : []));
    // Forget the names that no longer resolve, unless the name server has failed.
    if (found.flat().length > 0) this.#found = found;
  }
}

/**
 * Resolves with the address when its server replies to `srvr`, a command that needs no session.
 * Any reply counts, even a refusal.
 */
async function probe(address: string, ms: number): Promise<string> {
  const colon = address.lastIndexOf(':');
  const host = address.slice(0, colon);
  const port = Number(address.slice(colon + 1));

  const socket = connect(port, host).unref();
  socket.write('srvr');
  await once(socket, 'data', { signal: AbortSignal.timeout(Math.ceil(ms)) }).finally(() => socket.destroy());
  return address;
}

function shuffled<T>(list: readonly T[]): T[] {
  const ranked = list.map((item) => ({ item, rank: randomInt(2 ** 32) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
