import { sleepUnref, systemClock } from '../../../core/runtime/clock';
import { isDeserted } from './failures';
import type { RedisAddress } from './options';

/** What a sentinel says of the primary. In a partition, the greatest `epoch` belongs to the newest one. */
export interface PrimaryAddress extends RedisAddress {
  /** -1 if the user may not ask for it. */
  readonly epoch: number;
  /** Whether the sentinel itself does not reach it. */
  readonly isDown?: boolean;
}

/** How long the other sentinels are waited for after the first answer, besides the time that this one took, in ms. */
const MOMENT = 200;

/** How long a client stays with a primary that has lost its replicas, in ms. */
const DESERTED = 5_000;

/** The delay before a lost connection to a sentinel is reopened, in ms. */
const RECONNECT_DELAY = 60_000;

/** Whether a client should ask the sentinels again after this error, since it may not have heard that the primary was replaced. */
export function mayBeReplaced(error: unknown, connectedAt: number): boolean {
  return isDeserted(error) && systemClock.now() > connectedAt + DESERTED;
}

/**
 * Resolves to the newest answer of sentinels that were all asked at once, or as the last one does if there is none. A sentinel that was left
 * behind by an old set-up may have the greatest epoch: it does not count if its primary is down and most of the others name another.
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
  const pause = (): Promise<void> => sleepUnref(systemClock, MOMENT + systemClock.now() - since);
  await Promise.race([Promise.allSettled(asked), first.then(pause)]);
  const votes = ({ host, port }: T): number =>
    answers.filter((each) => each.host === host && each.port === port).length;
  const isChosen = (each: T): boolean => votes(each) > asked.length / 2;
  const isDecided = answers.some(isChosen);
  const [newest] = answers
    .filter((each) => !each.isDown || !isDecided || isChosen(each))
    .sort((a, b) => b.epoch - a.epoch || votes(b) - votes(a));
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
  /** Whether to add the sentinels that the known ones report. */
  readonly discovers: boolean;
  readonly connect: (address: RedisAddress, onClose: () => void) => SentinelConnection;
  /** Called when a sentinel reports a new primary. Without it, no connection stays open. */
  readonly onSwitch: (() => void) | undefined;
}

export type AddressMap = Readonly<Record<string, RedisAddress>> | ((address: string) => RedisAddress | undefined);

export function mapAddress({ host, port }: RedisAddress, map: AddressMap | undefined): RedisAddress {
  return (typeof map === 'function' ? map(`${host}:${port}`) : map?.[`${host}:${port}`]) ?? { host, port };
}

const isSame = (a: RedisAddress, b?: RedisAddress): boolean => a.host === b?.host && Number(a.port) === Number(b.port);

/** Reads one value of a reply that is a list of names and values. */
const fieldOf = (reply: unknown, name: string): string => (reply as string[])[(reply as string[]).indexOf(name) + 1]!;

/** The state of one search, which lasts until the next one or until `close`. */
interface Search {
  readonly connections: Set<SentinelConnection>;
  primary?: RedisAddress;
  isOutdated?: boolean;
}

/** Finds the newest primary, and listens for failovers. The drivers themselves trust the first sentinel that answers. */
export class Sentinels {
  readonly #addresses: RedisAddress[];
  #search: Search | undefined;

  constructor(private readonly settings: SentinelSettings) {
    this.#addresses = [...settings.addresses];
  }

  /** Asks all sentinels in parallel. Rejects with the last sentinel's error if none names a primary. */
  async findPrimary(): Promise<RedisAddress> {
    this.close();
    const search: Search = (this.#search = { connections: new Set() });
    try {
      const { host, port } = await newestOf(this.#addresses.map((address) => this.#ask(address, search)));
      if (search.isOutdated || search !== this.#search) throw new Error('The search for the primary was interrupted');
      return (search.primary = { host, port });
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

  async #ask(address: RedisAddress, search: Search): Promise<PrimaryAddress> {
    const { name, discovers, connect, onSwitch } = this.settings;
    const close = (): void => {
      if (!search.connections.delete(connection)) return;
      connection.close();
      if (onSwitch && search === this.#search)
        systemClock.setTimeout(() => this.#watch(address, search), RECONNECT_DELAY).unref?.();
    };
    const connection = connect(address, close);
    search.connections.add(connection);
    try {
      // During a failover, `master` reports the new epoch with the old address. A user may also lack the permission for it.
      const [state, primary, others] = await Promise.all([
        connection.ask('master', name).catch(() => undefined),
        connection.ask('get-master-addr-by-name', name) as Promise<[host: string, port: string] | null>,
        discovers ? (connection.ask('sentinels', name).catch(() => []) as Promise<unknown[]>) : [],
      ]);
      if (!primary) throw new Error('No such master with that name');
      for (const other of others) this.#add(other, search);
      if (onSwitch) connection.subscribe('+switch-master', (text) => this.#onSwitch(text, search)).catch(close);
      else close();
      const epoch = state ? Number(fieldOf(state, 'config-epoch')) : -1;
      const isDown = Boolean(state) && /\b[so]_down\b/.test(fieldOf(state, 'flags'));
      return { ...this.#reach(...primary), epoch, isDown };
    } catch (error) {
      close();
      throw error;
    }
  }

  #add(sentinel: unknown, search: Search): void {
    const address = this.#reach(fieldOf(sentinel, 'ip'), fieldOf(sentinel, 'port'));
    const isKnown = this.#addresses.some((each) => isSame(each, address));
    if (isKnown || fieldOf(sentinel, 'flags').includes('disconnected')) return;
    this.#addresses.push(address);
    if (this.settings.onSwitch) this.#watch(address, search);
  }

  #watch(address: RedisAddress, search: Search): void {
    if (search === this.#search) this.#ask(address, search).catch(() => undefined);
  }

  /** @param text - the name, the old host and port, and the new host and port */
  #onSwitch(text: string, search: Search): void {
    const [, name, host = '', port = ''] = /^(.*) \S+ \S+ (\S+) (\S+)$/.exec(text) ?? [];
    if (name !== this.settings.name || search !== this.#search || isSame(this.#reach(host, port), search.primary))
      return;
    search.isOutdated = true;
    this.settings.onSwitch!();
  }

  #reach(host: string, port: string): RedisAddress {
    return mapAddress({ host, port: Number(port) }, this.settings.addressMap);
  }
}
