import { connect, Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { LockConfigError } from '../../../core/errors';
import { warnOfMistake } from '../../../core/input/checks';
import { systemClock } from '../../../core/runtime/clock';
import { messageOf } from '../../kit/unavailable';
import { allowProcessExit, type OwnRedisClient, without } from './client';
import type { RedisAddress } from './options';
import { type AddressMap, mayBeReplaced, type SentinelConnection, Sentinels } from './sentinels';

/** The ioredis options that apply to Sentinel. */
interface Options {
  readonly sentinels?: readonly Partial<RedisAddress>[];
  readonly name?: string;
  readonly natMap?: AddressMap;
  readonly reconnectOnError?: ((error: Error) => unknown) | null;
  /** Added by nestlock: creates a client of the same driver, with only these options. */
  readonly createSentinelClient?: (options: object) => SentinelClient;
  readonly [others: string]: unknown;
}

interface SentinelClient extends OwnRedisClient {
  call(...command: string[]): Promise<unknown>;
}

/**
 * Creates an ioredis client. If the options list sentinels, the client connects to the newest primary that any
 * of them reports.
 */
export function followNewestPrimary(create: (options: object) => OwnRedisClient, options: Options): OwnRedisClient {
  if (!options.sentinels || options['Connector'] === SentinelConnector) return create(options);
  if (options['Connector']) {
    warnOfMistake(
      'ARGUMENT',
      'With a custom "Connector", nestlock cannot detect a sentinel that names an old primary.',
    );
  }

  let connectedAt = 0;
  const client = create({
    ...options,
    Connector: options['Connector'] ?? SentinelConnector,
    createSentinelClient: (own: object) => client.duplicate({ ...without(/./, client.options), ...own } as never),
    reconnectOnError: (error: Error) =>
      mayBeReplaced(error, connectedAt) || (options.reconnectOnError?.(error) ?? false),
  });
  client.on('ready', () => {
    connectedAt = systemClock.now();
  });
  return client;
}

/**
 * Opens the socket to the primary. Implements `AbstractConnector`, for the `Connector` option of ioredis and iovalkey.
 */
class SentinelConnector {
  firstError: Error | undefined;
  readonly #sentinels: Sentinels;
  #socket: Socket | undefined;

  constructor(private readonly options: Options) {
    const { name, sentinels, natMap } = options;
    if (!name || !sentinels?.length) {
      throw new LockConfigError('Sentinel needs a "name" and at least one address in "sentinels".');
    }

    this.#sentinels = new Sentinels({
      name,
      addresses: sentinels.map((each) => ({ ...each, host: each.host ?? 'localhost', port: each.port ?? 26_379 })),
      addressMap: natMap,
      discovers: Boolean(options['updateSentinels']),
      connect: (address, onClose) => this.#connectToSentinel(address, onClose),
      onSwitch: options['failoverDetector'] ? () => this.disconnect() : undefined,
    });
  }

  /**
   * Connects to the primary. On failure, returns a closed socket so that ioredis retries: a rejection would fail all
   * queued commands.
   */
  async connect(): Promise<Socket> {
    const { tls, enableTLSForSentinelMode } = this.options;
    try {
      const address = await this.#sentinels.findPrimary();
      this.#socket = enableTLSForSentinelMode && tls ? connectTls({ ...address, ...tls }) : connect(address);
      this.#socket.on('error', (error) => {
        this.firstError = error;
      });
      this.#socket.on('close', () => this.#sentinels.close());
      return this.#socket;
    } catch (error) {
      // No `cause`: it may hold a password.
      this.firstError = new Error(`No sentinel named a primary. Last error: ${messageOf(error)}`);
      return new Socket().destroy();
    }
  }

  check({ role = 'master' }: { readonly role?: string }): boolean {
    return role === 'master';
  }

  disconnect(): void {
    this.#sentinels.close();
    const socket = this.#socket?.end();
    systemClock.setTimeout(() => socket?.destroy(), Number(this.options['disconnectTimeout'])).unref?.();
  }

  #connectToSentinel(address: RedisAddress, onClose: () => void): SentinelConnection {
    const { family, protocol, connectTimeout, disconnectTimeout, createSentinelClient } = this.options;
    const {
      sentinelUsername: username,
      sentinelPassword: password,
      sentinelTLS: tls,
      sentinelCommandTimeout: commandTimeout,
    } = this.options;
    const client = createSentinelClient!({
      family,
      ...address,
      username,
      password,
      tls,
      protocol,
      connectTimeout,
      commandTimeout,
      disconnectTimeout,
      retryStrategy: null,
      enableReadyCheck: false,
      disableClientInfo: true,
      maintNotifications: 'disabled',
    });

    let reason: Error | undefined; // the underlying error: a failed command only says that the connection is closed
    client.on('error', (error: Error) => {
      reason ??= error;
    });
    client.on('end', onClose);
    allowProcessExit(client);

    return {
      ask: (...words) => client.call('sentinel', ...words).catch((error: Error) => Promise.reject(reason ?? error)),
      subscribe(channel, listener) {
        client.on('message', (_, text: string) => listener(text));
        return client.subscribe(channel);
      },
      close: () => {
        if (client.status !== 'end') client.disconnect();
      },
    };
  }
}
