import type { MongoClient, Timestamp } from 'mongodb';

/**
 * The positions in the oplog that a primary reports: its last write, and the last write that a majority has confirmed.
 */
type LastWrite = Record<'opTime' | 'majorityOpTime', { readonly ts?: Timestamp } | undefined>;

/**
 * Detects from the driver's heartbeats that a replica set does not confirm writes.
 * Sends no request, and only serves error messages.
 */
export class Replication {
  /**
   * Whether the primary's last heartbeat showed that a write from before the previous heartbeat was still unconfirmed.
   */
  isStalled = false;

  watch(client: MongoClient): void {
    let primary: string | undefined;
    let written: Timestamp | undefined;

    client.on('serverHeartbeatSucceeded', ({ connectionId, reply }) => {
      const { opTime, majorityOpTime } = (reply['lastWrite'] ?? {}) as LastWrite;
      const isPrimary = Boolean(reply['isWritablePrimary'] || reply['ismaster']);
      if (!isPrimary) return;

      this.isStalled = connectionId === primary && Boolean(written && majorityOpTime?.ts?.lessThan?.(written));
      primary = connectionId;
      written = opTime?.ts;
    });

    client.on('serverHeartbeatFailed', ({ connectionId }) => {
      if (connectionId === primary) this.isStalled = false;
    });
  }
}
