import { EventEmitter } from 'node:events';
import { systemClock } from '../../../../core/runtime/clock';
import { type OwnRedisClient, retryStrategy } from '../client';
import { isReadOnly } from '../failures';
import { mayBeReplaced } from '../sentinels';
import { copyOf, type SingleClient } from './clients';

/** Provides ioredis-style command methods for node-redis. Each method delegates to `call`. */
export abstract class NodeRedisCommands extends EventEmitter {
  abstract call(command: readonly unknown[]): Promise<unknown>;

  evalsha(...args: [sha: string, numkeys: number, ...args: string[]]): Promise<unknown> {
    return this.call(['evalsha', ...args]);
  }

  eval(...args: [script: string, numkeys: number, ...args: string[]]): Promise<unknown> {
    return this.call(['eval', ...args]);
  }

  /** Not `async`: `EvictionCheck` must get this reply before the reply to the next command is handled. */
  info(): Promise<string> {
    return this.call(['info']) as Promise<string>;
  }

  publish(channel: string, message: string): Promise<unknown> {
    return this.call(['publish', channel, message]);
  }
}

/** Adapts one node-redis connection to the ioredis interface. Reconnects whenever the connection is lost. */
export class NodeRedisConnection extends NodeRedisCommands implements OwnRedisClient {
  status = 'connecting';
  #client: SingleClient | undefined;
  /** The latest connection attempt. Never rejects. */
  #attempt: Promise<void>;
  #lastError: Error | undefined;
  #failures = 0;
  #connectedAt = 0;

  constructor(
    /** Returns the client to connect next: the previous client, or a new client if the address may have changed. */
    private readonly source: (last: SingleClient | undefined, failures: number) => Promise<SingleClient>,
    private readonly keyPrefix: string,
    readonly options: object = {},
  ) {
    super();
    this.#attempt = this.#connect();
  }

  connect(): Promise<void> {
    return this.#attempt;
  }

  /** Opens a second connection to the same server. */
  duplicate(): NodeRedisConnection {
    let original: SingleClient | undefined;
    const source = async (last: SingleClient | undefined): Promise<SingleClient> => {
      if (last && original === this.#client) return last;
      original = this.#client;
      return this.copy();
    };
    return new NodeRedisConnection(source, this.keyPrefix);
  }

  /** Creates an unconnected client for the same server. */
  copy(): SingleClient {
    return copyOf(this.#client!);
  }

  /** Creates a pipeline. Unlike in ioredis, `exec` rejects if a command fails. */
  pipeline(commands: unknown[][]): { exec(): Promise<[null, unknown][]> } {
    return {
      exec: async () => {
        const replies = await Promise.all(commands.map((command) => this.call(command)));
        return replies.map((reply) => [null, reply]);
      },
    };
  }

  async subscribe(channel: string): Promise<void> {
    await this.#client?.subscribe(channel, this.#onMessage);
  }

  disconnect(reconnect = false): void {
    const { status } = this;
    if (status === 'end') return;

    const isConnected = status === 'ready' || status === 'connect';
    if (reconnect && isConnected) this.#retry();
    if (!reconnect) this.#end();
    // Do not destroy a connecting client: node-redis 5 would leak the socket. `#connect` closes it later.
    if (isConnected) this.#client!.destroy();
  }

  /** Sends a command. Waits for the current connection attempt first, if there is one. */
  call(command: readonly unknown[]): Promise<unknown> {
    return this.status === 'ready' ? this.#send(command) : this.#attempt.then(() => this.#send(command));
  }

  #send(command: readonly unknown[]): Promise<unknown> {
    if (this.status !== 'ready') return Promise.reject(this.#lastError ?? new Error('Not connected'));

    const args = command.map(String);
    const needsPrefix = this.keyPrefix !== '' && args[0]!.startsWith('eval');
    const keyCount = needsPrefix ? Number(args[2]) : 0;
    for (let i = 3; i < 3 + keyCount; i++) args[i] = this.keyPrefix + args[i];

    const reply = this.#client!.sendCommand(args);
    reply.catch(this.#onCommandError);
    return reply;
  }

  readonly #onCommandError = (error: unknown): void => {
    const isReplaced = 'sentinels' in this.options && mayBeReplaced(error, this.#connectedAt);
    if (isReadOnly(error) || isReplaced) this.disconnect(true);
  };

  /** The listener that all subscriptions share, so that node-redis calls it only once per message. */
  readonly #onMessage = (text: string, channel: string): void => {
    this.emit('message', channel, text);
  };

  async #connect(): Promise<void> {
    this.status = 'connecting';
    try {
      const client = await this.source(this.#client, this.#failures);
      if (client !== this.#client) this.#use(client);
      if (client.isOpen) client.destroy();

      if (!this.#isClosed) await client.connect();
      if (this.#isClosed) {
        if (client.isOpen) client.destroy();
        this.#end();
        return;
      }

      this.status = 'ready';
      this.#failures = 0;
      this.#connectedAt = systemClock.now();
      this.#lastError = undefined;
      this.emit('ready');
    } catch (error) {
      this.#onConnectionError(error);
    }
  }

  #use(client: SingleClient): void {
    if (this.#client?.isOpen) this.#client.destroy();
    this.#client = client;

    client.on('connect', () => {
      if (this.status === 'connecting') this.status = 'connect';
    });
    client.on('error', (error) => {
      if (client === this.#client) this.#onConnectionError(error);
    });
  }

  get #isClosed(): boolean {
    return this.status === 'end';
  }

  #end(): void {
    this.status = 'end';
    this.emit('end');
  }

  #onConnectionError(error: unknown): void {
    if (this.#isClosed || this.status === 'reconnecting') return;
    this.#lastError = error as Error;
    this.emit('error', error);
    this.#retry();
  }

  #retry(): void {
    this.status = 'reconnecting';
    this.emit('close');

    const connect = (): void => {
      if (!this.#isClosed) this.#attempt = this.#connect();
    };
    // Retry less often: node-redis needs 0.1 s of CPU time to query sentinels.
    const delayFactor = 'sentinels' in this.options ? 4 : 1;
    this.#failures++;
    systemClock.setTimeout(connect, retryStrategy(delayFactor * this.#failures)).unref?.();
  }
}
