import { unsupportedDriver, without } from '../client';
import type { RedisAddress } from '../options';
import { patienceAfter } from '../connect-timeout';
import { type AddressMap, mapAddress, type SentinelConnection, Sentinels } from '../sentinels';
import { connected, copyOf, type SentinelClient, type SingleClient } from './clients';

interface ClientOptions {
  readonly socket?: object;
}

interface SentinelOptions {
  readonly name: string;
  readonly keyPrefix?: unknown;
  readonly sentinelRootNodes: readonly RedisAddress[];
  readonly nodeAddressMap?: AddressMap;
  readonly sentinelClientOptions?: ClientOptions;
  readonly nodeClientOptions?: ClientOptions;
}

const ignore = (): void => undefined;

/** The options of `createSentinel()`. node-redis keeps them to itself, but passes them on to each duplicate. */
function optionsOf({ duplicate, _self, _execute }: SentinelClient): SentinelOptions {
  class Duplicate {
    readonly _self = _self;
    constructor(readonly options?: SentinelOptions) {}
  }
  try {
    const { options } = duplicate.call(new Duplicate() as never, {}) as unknown as Duplicate;
    if (options?.name && Array.isArray(options.sentinelRootNodes) && typeof _execute === 'function') return options;
  } catch {
    // `duplicate` needs other internal state
  }
  throw unsupportedDriver('node-redis', 'the Sentinel options');
}

/** Creates node-redis clients for the newest primary. */
export class NodeRedisSentinels {
  readonly options: SentinelOptions;
  readonly #sentinels: Sentinels;
  /** Only a search by node-redis can make the first client. All others are made like it. */
  #model: SingleClient | undefined;
  readonly #socket = { reconnectStrategy: false, connectTimeout: 0 };

  constructor(
    private readonly sentinel: SentinelClient,
    /** How long a sentinel or the primary may take to answer, in ms. */
    private readonly timeout: number,
    onSwitch: () => void,
  ) {
    const { name, sentinelRootNodes: addresses, nodeAddressMap: addressMap } = (this.options = optionsOf(sentinel));
    const connect = this.#connect.bind(this);
    this.#sentinels = new Sentinels({ name, addresses, addressMap, discovers: false, connect, onSwitch });
  }

  /** Returns a client that is not connected. */
  async primary(failures: number): Promise<SingleClient> {
    this.#socket.connectTimeout = patienceAfter(failures, this.timeout);
    this.#model ??= await this.#search(failures, this.#socket);
    return copyOf(this.#model, { ...this.#socket, ...(await this.#sentinels.findPrimary()) });
  }

  /** Closes the connections to sentinels. */
  close(): void {
    this.#sentinels.close();
  }

  async #search(failures: number, socket: { readonly connectTimeout: number }): Promise<SingleClient> {
    const { sentinelRootNodes: nodes, sentinelClientOptions, nodeClientOptions } = this.options;
    const first = failures % nodes.length; // the primary that a sentinel names may be out of reach
    const within = (options?: ClientOptions): object => ({ ...options, socket: { ...options?.socket, ...socket } });
    const search = this.sentinel.duplicate({
      sentinelRootNodes: [...nodes.slice(first), ...nodes.slice(0, first)],
      sentinelClientOptions: within(sentinelClientOptions),
      nodeClientOptions: within(nodeClientOptions),
      masterPoolSize: 1,
      replicaPoolSize: 0,
      reserveClient: false,
      scanInterval: 0,
      maxCommandRediscovers: 0,
      clientSideCache: undefined,
    });
    search.on('error', ignore);
    try {
      await connected(search, socket.connectTimeout);
      return await search._execute(false, (primary) => Promise.resolve(copyOf(primary)));
    } finally {
      search.destroy().catch(ignore);
    }
  }

  #connect(sentinel: RedisAddress, onClose: () => void): SentinelConnection {
    const { sentinelClientOptions, nodeAddressMap } = this.options;
    const timeout = this.#socket.connectTimeout;
    const client = this.#model!.duplicate({
      ...without(/./, this.#model!.options),
      ...sentinelClientOptions,
      RESP: 2, // so that answers are lists
      socket: { ...sentinelClientOptions?.socket, ...this.#socket, ...mapAddress(sentinel, nodeAddressMap) },
      commandOptions: { timeout },
    });
    client.unref();
    client.on('error', onClose);
    const ready = connected(client, timeout); // node-redis itself waits without a limit for the first answer
    return {
      ask: (...words) => ready.then(() => client.sendCommand(['sentinel', ...words])),
      subscribe: (channel, listener) => client.subscribe(channel, listener),
      close: () => void (client.isOpen && client.destroy()),
    };
  }
}
