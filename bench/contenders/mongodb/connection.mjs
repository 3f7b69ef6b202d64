import { Socket } from 'node:net';
import { MongoClient } from 'mongodb';

/** The number of requests that this process has sent, including heartbeats and the `getMore` of change streams. */
export const commands = { requests: 0 };

const OP_MSG = 2013;
const OPCODE_OFFSET = 12;

// The driver writes each request in one call. Command monitoring would add overhead, and would miss nestlock's own client.
const { write } = Socket.prototype;

Socket.prototype.write = function (data, ...rest) {
  if (Buffer.isBuffer(data) && data.length > 16 && data.readInt32LE(OPCODE_OFFSET) === OP_MSG) commands.requests++;
  return write.call(this, data, ...rest);
};

let client;

/** Returns the one client of this process, so that all retry delays use the pool that the warm-up has filled. */
export const connect = (url) => (client ??= new MongoClient(url));
