import { Socket } from 'node:net';
import { MongoClient } from 'mongodb';

/** The number of requests that this process has sent, including heartbeats and the `getMore` of change streams. */
export const commands = { requests: 0 };

const OP_MSG = 2013;
const OPCODE_OFFSET = 12;

// Count the MongoDB requests by patching `Socket.write`, which the driver calls once per request. The driver's command monitoring is
// not used, because it would add overhead and would miss the client that nestlock creates.
const { write } = Socket.prototype;

Socket.prototype.write = function (data, ...rest) {
  if (Buffer.isBuffer(data) && data.length > 16 && data.readInt32LE(OPCODE_OFFSET) === OP_MSG) commands.requests++;
  return write.call(this, data, ...rest);
};

let client;

/** Returns the shared `MongoClient` of this process, so that the measurements of all retry delays reuse the warmed-up connections. */
export const connect = (url) => (client ??= new MongoClient(url));
