import { randomUUID } from 'node:crypto';
import { systemClock } from '../../core/runtime/clock';
import { worded } from '../kit/advice';
import { type Line, NoEcho, Notifications, Silence } from '../kit/notifications';
import { Timeouts } from '../kit/timeouts';
import { isCluster, type OwnRedisClient, type RedisClient, statusOf } from './connection/client';
import { createSubscriber } from './connection/connect';
import { ConnectionProbe } from './connection/probe';

const WITHOUT = { inCode: 'pass { notifications: false }', inCommand: 'this is expected' };

interface SubscriberSettings extends Pick<Line, 'hasWaiters' | 'onChange'> {
  /** Publishes the test notifications. The connection that receives them is made like it. */
  readonly client: RedisClient;
  /** How long a subscription or a test notification may take, in ms. */
  readonly timeout: number;
  readonly onMessage: (text: string) => void;
}

/** Receives the notifications of this process, on one connection and one channel. Connects for the first waiter. */
export class Subscriber {
  readonly channel = `nestlock:wake:${randomUUID()}`;
  readonly notifications: Notifications;
  #client: OwnRedisClient | undefined;
  #probe: ConnectionProbe | undefined;

  constructor(private readonly settings: SubscriberSettings) {
    const { client, timeout, hasWaiters, onChange } = settings;
    const line: Line = {
      ...{ store: 'Redis', times: { timeout, afterSuccess: 5_000, afterFailure: 1_000 }, hasWaiters, onChange },
      listen: (isRetry) => this.#subscribe(isRetry),
      send: (text) => this.#publish(text),
      onFailure: (error, isRepeated) => this.#onFailure(error, isRepeated),
    };
    this.notifications = new Notifications(line, systemClock, new Timeouts(systemClock));
    this.#follow(client); // there may be a new primary, but messages of the old one
  }

  close(): void {
    this.notifications.close();
    this.#client?.disconnect();
  }

  #follow(client: RedisClient): void {
    client.on('close', () => this.notifications.onDisconnect());
    client.on('ready', () => void (this.#client && this.notifications.test()));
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
    const client = (this.#client ??= this.#open());
    if (isRetry) this.#probe!.check();
    if (statusOf(client) !== 'ready') return false;
    await client.subscribe(this.channel);
    return statusOf(this.settings.client) === 'ready'; // or it would queue the message
  }

  async #publish(text: string): Promise<void> {
    const { client } = this.settings;
    const subscribers = await client.publish(this.channel, text);
    // Connected to a replica, this client would receive messages, but the script would not count it as a subscriber.
    if (Number(subscribers) === 0 && !isCluster(client)) throw new NoEcho('a test notification did not arrive');
  }

  #onFailure(error: unknown, isRepeated: boolean): string | undefined {
    const isSilent = error instanceof Silence;
    if (isSilent) this.#client!.disconnect(true); // after a failover, it may be connected to another server
    if ((isSilent && !isRepeated) || statusOf(this.settings.client) !== 'ready') return undefined;
    return `Allow the user to SUBSCRIBE and PUBLISH to "nestlock:wake:*". Behind a proxy without pub/sub, ${worded(WITHOUT)}`;
  }
}
