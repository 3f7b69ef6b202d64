import { CONNECTED, defer, type ZooKeeperClient } from './client';
import type { Driver } from './driver';
import { Requests } from './requests';
import { reserveStaleDescriptors } from './stale-descriptors';

/** The session ID and password, with which a new client can resume the session. */
export interface Credentials {
  readonly client_id: string;
  readonly client_password: string;
}

export interface ConnectionHandlers {
  /** Called when the session was created or resumed. */
  onConnected(): void;
  /** Called when the connection was lost or refused. @param code - the error code, if the client closed itself */
  onDisconnected(code: number | undefined): void;
  /** Called when a watched node was changed or deleted, or when its children changed. */
  onNodeEvent(path: string): void;
  /** Called after each reply of the server. */
  onReply(): void;
}

/**
 * One connection, with its own client. The client's built-in reconnection is not used, because it has two bugs:
 *
 * - If a request finds the connection broken, the client closes the socket but still polls its file descriptor. If a
 *   connection dies silently, the client later uses the closed descriptor. By then, a new socket of the process may
 *   have the same descriptor. That socket then receives no events, or a libuv assertion crashes the process.
 * - After some failures, the client sets no timer, and never reconnects.
 *
 * So a client is closed as soon as its connection is lost. All other event handling is deferred, because the client
 * invokes callbacks in the middle of its work, when it may be using such a descriptor.
 */
export class Connection {
  readonly requests: Requests;
  readonly #client: ZooKeeperClient;
  #isConnected = false;
  #isOver = false;

  constructor(
    Driver: Driver,
    config: object,
    private readonly handlers: ConnectionHandlers,
  ) {
    const client = new Driver(config);
    this.#client = client;
    const onSent = (): void => {
      if (this.#isConnected && client.state !== CONNECTED) this.#lose(); // the request found the connection broken
    };
    this.requests = new Requests(client, onSent, () => handlers.onReply());

    client.on('connect', () => {
      this.#isConnected = true;
      defer(() => {
        if (!this.#isOver) handlers.onConnected();
      });
    });
    client.on('connecting', () => this.#lose());
    client.on('close', (_: unknown, code: number) => {
      reserveStaleDescriptors(); // at once, or a socket of the application could get the descriptor
      if (this.#isOver) return;
      this.#isOver = true;
      this.requests.end();
      defer(() => handlers.onDisconnected(code));
    });
    for (const event of ['deleted', 'changed', 'child']) {
      client.on(event, (_: unknown, path: string) => {
        defer(() => {
          if (!this.#isOver) handlers.onNodeEvent(path);
        });
      });
    }

    reserveStaleDescriptors();
    client.init();
  }

  /** Whether the server could not be reached. The client may or may not retry. */
  get hasFailed(): boolean {
    return this.#client.state === 0;
  }

  get timeout(): number {
    return this.#client.timeout;
  }

  get credentials(): Credentials {
    const { client_id, client_password } = this.#client;
    return { client_id, client_password };
  }

  /**
   * Closes the client, which also ends the session if connected. This may block the event loop for more than a second.
   */
  close(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.requests.end();
    this.#client.close();
  }

  /** Closes the connection without ending the session. `set_servers` is the driver's only call that can do this. */
  abandon(): void {
    if (this.#isOver) return;
    // These addresses are never contacted. One must resolve, and a machine may lack either family.
    this.#client.set_servers('0.0.0.0:1,:::1');
    if (this.#client.state !== CONNECTED) this.#lose();
  }

  #lose(): void {
    if (this.#isOver) return;
    this.close();
    defer(() => this.handlers.onDisconnected(undefined));
  }
}
