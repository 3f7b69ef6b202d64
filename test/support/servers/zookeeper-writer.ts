import { on } from 'node:events';
import type { Duplex } from 'node:stream';

/** The first message: no version, no zxid, a session of 3 s, no id, and an empty password of 16 bytes. */
const HELLO = [0, 0, 0, 3_000, 0, 0, 16, 0, 0, 0, 0];
/** Request 1 is `setData`, of the path "/", with no data, whatever its version. */
const WRITE = Buffer.concat([numbers(1, 5, 1), Buffer.from('/'), numbers(0, -1)]);
/** Where an answer has its error code: after the number of its request, and a zxid. */
const CODE = 12;

/**
 * Writes through one server, to see how long that takes. It keeps its connection, since on a host each costs processes of its own.
 * The driver cannot reach a host from here.
 */
export class ZooKeeperWriter {
  #connection: Connection | undefined;

  constructor(private readonly connect: () => Duplex) {}

  /** Resolves with whether the ensemble has accepted the write. Only one at a time. */
  async write(): Promise<boolean> {
    try {
      if (!this.#connection) await (this.#connection = new Connection(this.connect())).ask(numbers(...HELLO));
      if ((await this.#connection.ask(WRITE)).readInt32BE(CODE) === 0) return true;
    } catch {
      // The server is down, or not in its ensemble.
    }
    this.close();
    return false;
  }

  close(): void {
    this.#connection?.socket.destroy();
    this.#connection = undefined;
  }
}

/** Each message has its length in front. */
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
