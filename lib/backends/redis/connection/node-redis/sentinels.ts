import { unsupportedDriver, without } from '../client';
import type { RedisAddress } from '../options';
import { connectTimeoutAfter } from '../connect-timeout';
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

/**
 * Reads the options of `createSentinel()`.
 * node-redis keeps them private, but `duplicate` passes them to the client's constructor.
 */
function optionsOf({ duplicate, _self, _execute }: SentinelClient): SentinelOptions {
  class Duplicate {
    readonly _self = _self;
    constructor(readonly options?: SentinelOptions) {}
  }

  try {
    const { options } = duplicate.call(new Duplicate() as never, {}) as unknown as Duplicate;
    if (options?.name && Array.isArray(options.sentinelRootNodes) && typeof _execute === 'function') return options;
  } catch {
    // this node-redis version has different internals, so throw the error below
  }
  throw unsupportedDriver('node-redis', 'the Sentinel options');
}

/** Creates node-redis clients for the newest primary. */
export class NodeRedisSentinels {
  readonly options: SentinelOptions;
  readonly #sentinels: Sentinels;
  /**
   * The client that all later clients are copied from.
   * It is obtained by letting node-redis's Sentinel client find the primary once.
   */
  #template: SingleClient | undefined;
  readonly #socket = { reconnectStrategy: false, connectTimeout: 0 };

  constructor(
    private readonly sentinel: SentinelClient,
    /** The timeout for a reply from a sentinel or the primary, in ms. */
    private readonly timeout: number,
    onSwitch: () => void,
  ) {
    this.options = optionsOf(sentinel);
    const { name, sentinelRootNodes: addresses, nodeAddressMap: addressMap } = this.options;
    const connect = this.#connect.bind(this);
    this.#sentinels = new Sentinels({ name, addresses, addressMap, discovers: false, connect, onSwitch });
  }

  /** Returns an unconnected client for the current primary. */
  async primary(failures: number): Promise<SingleClient> {
    this.#socket.connectTimeout = connectTimeoutAfter(failures, this.timeout);
    this.#template ??= await this.#search(failures, this.#socket);

    const template = this.#template;
    const socket = { ...this.#socket };
    const address = await this.#sentinels.findPrimary();
    return copyOf(template, { ...socket, ...address });
  }

  /** Closes the connections to sentinels. */
  close(): void {
    this.#sentinels.close();
  }

  async #search(failures: number, socket: { readonly connectTimeout: number }): Promise<SingleClient> {
    const { sentinelRootNodes: nodes, sentinelClientOptions, nodeClientOptions } = this.options;
    const first = failures % nodes.length; // rotates the sentinels, since the first may name an unreachable primary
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
    const client = this.#template!.duplicate({
      ...without(/./, this.#template!.options),
      ...sentinelClientOptions,
      RESP: 2, // so that replies are arrays
      socket: { ...sentinelClientOptions?.socket, ...this.#socket, ...mapAddress(sentinel, nodeAddressMap) },
      commandOptions: { timeout },
    });
    client.unref();
    client.on('error', onClose);

    const ready = connected(client, timeout); // node-redis has no timeout for the first reply
    return {
      ask: (...words) => ready.then(() => client.sendCommand(['sentinel', ...words])),
      subscribe: (channel, listener) => client.subscribe(channel, listener),
      close: () => {
        if (client.isOpen) client.destroy();
      },
    };
  }
}
