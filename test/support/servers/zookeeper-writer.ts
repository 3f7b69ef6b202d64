import { on } from 'node:events';
import type { Duplex } from 'node:stream';

/** The connect request: protocol version 0, no zxid, a session timeout of 3 s, no session id, and a password of 16 zero bytes. */
const CONNECT_REQUEST = [0, 0, 0, 3_000, 0, 0, 16, 0, 0, 0, 0];
/** A `setData` request with xid 1: the path "/", empty data, any version. */
const WRITE = Buffer.concat([numbers(1, 5, 1), Buffer.from('/'), numbers(0, -1)]);
/** The byte offset of the error code in a reply, after the xid and the zxid. */
const ERROR_CODE_OFFSET = 12;

/**
 * A minimal ZooKeeper client that writes through one server, to measure the write latency. The real driver cannot reach a network namespace
 * from this process. The connection is reused, because each connection into a namespace spawns processes.
 */
export class ZooKeeperWriter {
  #connection: Connection | undefined;

  constructor(private readonly connect: () => Duplex) {}

  /** Sends a write, and resolves with whether the ensemble accepted it. Do not call it concurrently. */
  async write(): Promise<boolean> {
    try {
      if (!this.#connection) await (this.#connection = new Connection(this.connect())).ask(numbers(...CONNECT_REQUEST));
      if ((await this.#connection.ask(WRITE)).readInt32BE(ERROR_CODE_OFFSET) === 0) return true;
    } catch {
      // The server is down, or not part of a quorum.
    }
    this.close();
    return false;
  }

  close(): void {
    this.#connection?.socket.destroy();
    this.#connection = undefined;
  }
}

/** Exchanges length-prefixed messages. */
class Connection {
  readonly #chunks: AsyncIterator<Buffer[], undefined>;

  constructor(readonly socket: Duplex) {
    this.#chunks = on(socket, 'data', { close: ['end', 'close'] }) as AsyncIterator<Buffer[], undefined>;
  }

  async ask(request: Buffer): Promise<Buffer> {
    this.socket.write(Buffer.concat([numbers(request.length), request]));
    let answer = Buffer.alloc(0);
    while (answer.length < 4 || answer.length < 4 + answer.readInt32BE()) {
      const { value } = await this.#chunks.next();
      if (!value) throw new Error('The connection has ended');
      answer = Buffer.concat([answer, ...value]);
    }
    return answer.subarray(4);
  }
}

function numbers(...values: readonly number[]): Buffer {
  const buffer = Buffer.alloc(4 * values.length);
  values.forEach((value, i) => buffer.writeInt32BE(value, 4 * i));
  return buffer;
}
