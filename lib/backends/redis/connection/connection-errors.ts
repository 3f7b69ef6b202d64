import { explainHost, withAddress } from '../../kit/unavailable';
import type { RedisClient } from './client';
import { isFailedSelect } from './failures';
import { addressOf } from './location';
import type { RedisSettings } from './options';

/**
 * Keeps the errors that a client emits, to explain why a request has failed.
 * ioredis also calls a connection ready if its database was refused, and ioredis 5 reports the refusal afterwards.
 */
export class ConnectionErrors {
  /** The last error, with the server's address. Cleared when the connection works again. */
  last: unknown;
  /** The error with which the server has refused the database of the current connection. */
  refusedDatabase: unknown;

  constructor(client: RedisClient, options: RedisSettings['options']) {
    client.on('error', (error: unknown) => {
      this.last = withAddress(explainHost(error, options), addressOf(client));
      if (isFailedSelect(error)) this.refusedDatabase = error;
    });
    client.on('ready', () => {
      if (!isFailedSelect(this.last)) this.last = undefined;
    });
    client.on('close', () => {
      this.refusedDatabase = undefined;
    });
  }

  /** Called when the server has answered an operation, which shows that it has accepted the database. */
  onReply(): void {
    if (isFailedSelect(this.last)) this.last = undefined;
  }
}
