import { randomUUID } from 'node:crypto';
import { systemClock } from '../../core/runtime/clock';
import { type NotificationTransport, NoEchoError, Notifications, NoResponseError } from '../kit/notifications';
import { Timeouts } from '../kit/timeouts';
import { isCluster, type OwnRedisClient, type RedisClient, statusOf } from './connection/client';
import { createSubscriber } from './connection/connect';
import { ConnectionProbe } from './connection/probe';

interface SubscriberSettings extends Pick<NotificationTransport, 'hasWaiters' | 'onChange'> {
  /** The main client. It publishes the test notifications, and the subscriber connection copies its settings. */
  readonly client: RedisClient;
  /** How long a subscription or a test notification may take, in ms. */
  readonly timeout: number;
  readonly onMessage: (text: string) => void;
}

/**
 * Receives this process's notifications, on one connection and one channel.
 * Connects only when a lock request first has to wait.
 */
export class Subscriber {
  readonly channel = `nestlock:wake:${randomUUID()}`;
  readonly notifications: Notifications;
  #client: OwnRedisClient | undefined;
  #probe: ConnectionProbe | undefined;

  constructor(private readonly settings: SubscriberSettings) {
    const { client, timeout, hasWaiters, onChange } = settings;
    const transport: NotificationTransport = {
      store: 'Redis',
      times: { timeout, afterSuccess: 5_000, afterFailure: 1_000 },
      hasWaiters,
      onChange,
      listen: (isRetry) => this.#subscribe(isRetry),
      send: (text) => this.#publish(text),
      onFailure: (error, isRepeated) => this.#onFailure(error, isRepeated),
    };
    this.notifications = new Notifications(transport, systemClock, new Timeouts(systemClock));
    // Retest when the main client reconnects: after a failover, the subscription may still be on the old primary.
    this.#follow(client);
  }

  close(): void {
    this.notifications.close();
    this.#client?.disconnect();
  }

  #follow(client: RedisClient): void {
    client.on('close', () => this.notifications.onDisconnect());
    client.on('ready', () => {
      if (this.#client) void this.notifications.test();
    });
  }

  #open(): OwnRedisClient {
    const client = createSubscriber(this.settings.client);
    this.#probe = new ConnectionProbe(client, this.settings.timeout);

    client.on('error', () => undefined); // the client reconnects by itself, and waiters poll until then
    client.on('message', (channel: string, text: string) => {
      if (channel === this.channel && !this.notifications.isEcho(text)) this.settings.onMessage(text);
    });
    this.#follow(client);
    return client;
  }

  async #subscribe(isRetry: boolean): Promise<boolean> {
    this.#client ??= this.#open();
    const client = this.#client;
    if (isRetry) this.#probe!.check();
    if (statusOf(client) !== 'ready') return false;

    await client.subscribe(this.channel);
    return statusOf(this.settings.client) === 'ready'; // otherwise the main client would queue the test notification
  }

  async #publish(text: string): Promise<void> {
    const { client } = this.settings;
    const subscribers = await client.publish(this.channel, text);
    // A subscriber on a replica receives messages, but the primary does not count it, so the lock script would skip
    // this process's waiters.
    if (Number(subscribers) === 0 && !isCluster(client)) throw new NoEchoError('a test notification did not arrive');
  }

  #onFailure(error: unknown, isRepeated: boolean): string | undefined {
    const isSilent = error instanceof NoResponseError;
    if (isSilent) this.#client!.disconnect(true); // after a failover, the subscriber may be on the wrong server

    const isFirstSilence = isSilent && !isRepeated;
    if (isFirstSilence || statusOf(this.settings.client) !== 'ready') return undefined;
    return (
      'Allow the user to SUBSCRIBE and PUBLISH to "nestlock:wake:*". ' +
      'Behind a proxy without pub/sub, this is expected: in code, pass { notifications: false }'
    );
  }
}
