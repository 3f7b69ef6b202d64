import { sleepUnref, systemClock } from '../../../core/runtime/clock';
import { lacksReplicas } from './failures';
import type { RedisAddress } from './options';

/**
 * The primary as one sentinel reports it. During a network partition, the report with the highest `epoch` names the
 * newest primary.
 */
export interface PrimaryAddress extends RedisAddress {
  /** The configuration epoch, or -1 if the Redis user lacks the permission to read it. */
  readonly epoch: number;
  /** Whether the sentinel considers this primary down. */
  readonly isDown?: boolean;
}

/** After the first sentinel replies, the others are awaited for as long as that reply took, plus this margin, in ms. */
const EXTRA_REPLY_WAIT = 200;

/** How long a client must have been connected before a NOREPLICAS error makes it query the sentinels again, in ms. */
const MIN_CONNECTION_AGE = 5_000;

/**
 * The delay before a lost connection to a sentinel is reopened, in ms.
 * It doubles with each failure, up to the second value.
 */
const RECONNECT_DELAY = [500, 16_000] as const;

/** Checks whether an error suggests that the client has missed a failover, and should query the sentinels again. */
export function mayBeReplaced(error: unknown, connectedAt: number): boolean {
  return lacksReplicas(error) && systemClock.now() > connectedAt + MIN_CONNECTION_AGE;
}

/**
 * Picks the primary with the highest epoch from the replies of the sentinels.
 * If all queries fail, rejects with the last query's error.
 *
 * A stale sentinel from an old deployment may have the highest epoch.
 * So a reply is ignored if its primary is down and a majority of the sentinels names another primary.
 */
export async function newestOf<T extends PrimaryAddress>(asked: readonly Promise<T>[]): Promise<T> {
  const since = systemClock.now();
  const answers: T[] = [];
  const first = new Promise<void>((resolve) => {
    const onAnswer = (answer: T): void => {
      answers.push(answer);
      resolve();
    };
    for (const each of asked) each.then(onAnswer, () => undefined);
  });
  const pause = (): Promise<void> => sleepUnref(systemClock, EXTRA_REPLY_WAIT + systemClock.now() - since);
  await Promise.race([Promise.allSettled(asked), first.then(pause)]);

  const votes = ({ host, port }: T): number =>
    answers.filter((each) => each.host === host && each.port === port).length;
  const hasMajority = (each: T): boolean => votes(each) > asked.length / 2;
  const isDecided = answers.some(hasMajority);
  const isStale = (each: T): boolean => Boolean(each.isDown) && isDecided && !hasMajority(each);

  const candidates = answers.filter((each) => !isStale(each));
  const [newest] = candidates.sort((a, b) => b.epoch - a.epoch || votes(b) - votes(a));
  return newest ?? asked.at(-1)!;
}

/** One connection to a sentinel, with any driver. It does not reconnect, and its commands have a timeout. */
export interface SentinelConnection {
  /** Sends `SENTINEL <subcommand> <name>`. */
  ask(subcommand: string, name: string): Promise<unknown>;
  subscribe(channel: string, listener: (text: string) => void): Promise<unknown>;
  close(): void;
}

interface SentinelSettings {
  readonly name: string;
  readonly addresses: readonly RedisAddress[];
  /** Translates an address that a sentinel reports. */
  readonly addressMap: AddressMap | undefined;
  /** Whether to also query the sentinels that the known sentinels report. */
  readonly discovers: boolean;
  readonly connect: (address: RedisAddress, onClose: () => void) => SentinelConnection;
  /** Called when a sentinel reports a new primary. If undefined, sentinel connections are closed after each query. */
  readonly onSwitch: (() => void) | undefined;
}

export type AddressMap = Readonly<Record<string, RedisAddress>> | ((address: string) => RedisAddress | undefined);

export function mapAddress({ host, port }: RedisAddress, map: AddressMap | undefined): RedisAddress {
  const address = `${host}:${port}`;
  const mapped = typeof map === 'function' ? map(address) : map?.[address];
  return mapped ?? { host, port };
}

const isSame = (a: RedisAddress, b?: RedisAddress): boolean => a.host === b?.host && Number(a.port) === Number(b.port);

/** Reads a field from a reply that is a flat list of names and values. */
function fieldOf(reply: unknown, name: string): string {
  const list = reply as string[];
  return list[list.indexOf(name) + 1]!;
}

/** The state of one search for the primary. It is kept until the next search or `close`. */
interface Search {
  readonly connections: Set<SentinelConnection>;
  primary?: RedisAddress;
  isOutdated?: boolean;
}

/**
 * Finds the newest primary, and listens for failovers. The drivers themselves trust the first sentinel that answers.
 */
export class Sentinels {
  readonly #addresses: RedisAddress[];
  #search: Search | undefined;

  constructor(private readonly settings: SentinelSettings) {
    this.#addresses = [...settings.addresses];
  }

  /** Asks all sentinels in parallel. Rejects with the last sentinel's error if none names a primary. */
  async findPrimary(): Promise<RedisAddress> {
    this.close();
    const search: Search = { connections: new Set() };
    this.#search = search;

    try {
      const { host, port } = await newestOf(this.#addresses.map((address) => this.#query(address, search)));
      if (search.isOutdated || search !== this.#search) throw new Error('The search for the primary was interrupted');
      search.primary = { host, port };
      return search.primary;
    } catch (error) {
      if (search === this.#search) this.close();
      throw error;
    }
  }

  close(): void {
    const connections = this.#search?.connections ?? [];
    this.#search = undefined;
    for (const connection of connections) connection.close();
  }

  async #query(address: RedisAddress, search: Search, delay: number = RECONNECT_DELAY[0]): Promise<PrimaryAddress> {
    const { name, discovers, connect, onSwitch } = this.settings;
    const close = (): void => {
      const wasOpen = search.connections.delete(connection);
      if (!wasOpen) return;
      connection.close();

      const next = Math.min(2 * delay, RECONNECT_DELAY[1]);
      if (onSwitch && search === this.#search) {
        systemClock.setTimeout(() => this.#watch(address, search, next), delay).unref?.();
      }
    };
    const connection = connect(address, close);
    search.connections.add(connection);

    try {
      // Take the address from `get-master-addr-by-name`. `SENTINEL MASTER` reports the new epoch with the old address
      // during a failover, and the Redis user may not be allowed to run it.
      const [state, primary, others] = await Promise.all([
        connection.ask('master', name).catch(() => undefined),
        connection.ask('get-master-addr-by-name', name) as Promise<[host: string, port: string] | null>,
        discovers ? (connection.ask('sentinels', name).catch(() => []) as Promise<unknown[]>) : [],
      ]);
      if (!primary) throw new Error('No such master with that name');
      for (const other of others) this.#add(other, search);

      if (onSwitch) {
        const onSubscribed = (): void => {
          delay = RECONNECT_DELAY[0];
        };
        connection.subscribe('+switch-master', (text) => this.#onSwitch(text, search)).then(onSubscribed, close);
      } else {
        close();
      }

      const epoch = state ? Number(fieldOf(state, 'config-epoch')) : -1;
      const isDown = Boolean(state) && /\b[so]_down\b/.test(fieldOf(state, 'flags'));
      return { ...this.#mapAddress(...primary), epoch, isDown };
    } catch (error) {
      close();
      throw error;
    }
  }

  #add(sentinel: unknown, search: Search): void {
    const address = this.#mapAddress(fieldOf(sentinel, 'ip'), fieldOf(sentinel, 'port'));
    const isKnown = this.#addresses.some((each) => isSame(each, address));
    if (isKnown || fieldOf(sentinel, 'flags').includes('disconnected')) return;
    this.#addresses.push(address);
    if (this.settings.onSwitch) this.#watch(address, search);
  }

  #watch(address: RedisAddress, search: Search, delay?: number): void {
    if (search === this.#search) this.#query(address, search, delay).catch(() => undefined);
  }

  /** Handles a `+switch-master` message: the primary's name, its old host and port, and its new host and port. */
  #onSwitch(text: string, search: Search): void {
    const [, name, host = '', port = ''] = /^(.*) \S+ \S+ (\S+) (\S+)$/.exec(text) ?? [];
    if (name !== this.settings.name || search !== this.#search) return;
    if (isSame(this.#mapAddress(host, port), search.primary)) return;

    search.isOutdated = true;
    this.settings.onSwitch!();
  }

  #mapAddress(host: string, port: string): RedisAddress {
    return mapAddress({ host, port: Number(port) }, this.settings.addressMap);
  }
}
