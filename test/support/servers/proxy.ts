import { EventEmitter, once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort, HOST } from './ports';
import { until } from './until';

/** A client's connection through the proxy. */
export interface Connection {
  /** The first 64 KiB that the client has sent, as a string. */
  readonly sent: string;
}

/** Selects the connections that a fault applies to. */
export type Which = (connection: Connection) => boolean;

export type Direction = 'requests' | 'replies';

/** Selects the connections on which a Redis client has subscribed. Faults already apply to the subscribe command itself. */
export const subscribers: Which = ({ sent }) => /^[ps]?subscribe\r$/im.test(sent);

export interface Target {
  readonly host: string;
  readonly port: number;
  readonly url?: string;
}

export interface ProxyOptions {
  /** How long the proxy keeps a client waiting while the target server is not listening yet, in ms. Default: 0. */
  readonly patience?: number;
  /** Modifies the data that clients send. */
  readonly rewrite?: (request: Buffer) => Buffer;
  /** Modifies the data that the server sends. */
  readonly rewriteReply?: (reply: Buffer) => Buffer;
}

interface Fault {
  readonly kind: 'drop' | 'drop-next' | 'hold';
  readonly direction: Direction | 'both';
  readonly which: Which;
}

interface Link extends Connection {
  sent: string;
  readonly client: Socket;
  readonly server: Socket;
  /** Whether one side has closed the connection and the proxy is hiding that from the other side. */
  halfOpen: boolean;
}

const allConnections: Which = () => true;
const MAX_RECORDED_BYTES = 64 * 1_024;

/** Starts a TCP proxy with which a test can inject faults into the connections to a server. */
export async function startProxy(target: Target, options?: ProxyOptions): Promise<TcpProxy> {
  const proxy = new TcpProxy(target, await freePort(), options);
  await proxy.restore();
  return proxy;
}

/**
 * A fault-injecting TCP proxy. Faults accumulate until `restore()`. They apply to chunks of data: on one machine, a chunk is a whole reply
 * or several short replies.
 */
export class TcpProxy implements Target {
  readonly host = HOST;
  /** The target's URL, with the proxy's port. */
  readonly url: string;
  /** The number of chunks that were dropped. */
  dropped = 0;
  private readonly server: Server;
  private readonly links = new Set<Link>();
  private readonly changes = new EventEmitter().setMaxListeners(0);
  private faults: readonly Fault[] = [];
  private latency = 0;

  constructor(
    private readonly target: Target,
    readonly port: number,
    private readonly options: ProxyOptions = {},
  ) {
    const url = new URL(target.url ?? `tcp://${this.host}`);
    url.port = String(port);
    this.url = url.href;
    const { patience } = options;
    this.server = createServer((client) => {
      if (patience) void this.acceptLater(client, patience);
      else this.accept(client, connect(target.port, target.host));
    });
  }

  /** The number of open connections. */
  get connections(): number {
    return this.links.size;
  }

  /** Closes the selected connections. Without `which`, closes all connections and refuses new ones until `restore()`. */
  cut(which?: Which): void {
    if (!which) this.server.close();
    for (const link of this.links) if (which?.(link) ?? true) destroy(link);
  }

  /** Closes only the client's side of the selected connections. Requests that `hold` has buffered still reach the server. */
  dropClients(which: Which): void {
    for (const link of this.links) if (which(link)) link.client.destroy();
  }

  /** Silently drops data in the given direction. If requests and replies are both dropped, the connections stay open but carry no data. */
  drop(direction: Direction | 'both', which = allConnections): void {
    this.addFault({ kind: 'drop', direction, which });
  }

  /**
   * Drops all data on the selected open connections, as if their server had lost power, and on the next `andNext` new connections. Other
   * connections work.
   */
  silence(which = allConnections, andNext = 0): void {
    const isSilent = new Map<Connection, boolean>(Array.from(this.links, (link) => [link, which(link)]));
    this.drop('both', (connection) => {
      if (!isSilent.has(connection)) isSilent.set(connection, andNext-- > 0);
      return isSilent.get(connection)!;
    });
  }

  /** Drops only the next chunk of data. */
  dropNext(direction: Direction, which = allConnections): void {
    this.addFault({ kind: 'drop-next', direction, which });
  }

  /** Buffers data until `restore()`, which delivers it. */
  hold(direction: Direction | 'both', which = allConnections): void {
    this.addFault({ kind: 'hold', direction, which });
  }

  /** Delays all data by `ms` milliseconds in each direction. */
  delay(ms: number): void {
    this.latency = ms;
  }

  /** Ends all faults, and closes the connections that have become half-open. */
  async restore(): Promise<void> {
    this.faults = [];
    this.latency = 0;
    this.changes.emit('change');
    for (const link of this.links) if (link.halfOpen) destroy(link);
    if (!this.server.listening) await once(this.server.listen(this.port, this.host), 'listening');
  }

  async close(): Promise<void> {
    const closed = this.server.listening ? once(this.server, 'close') : undefined;
    this.cut();
    await closed;
  }

  private addFault(fault: Fault): void {
    this.faults = [...this.faults, fault];
  }

  private async acceptLater(client: Socket, patience: number): Promise<void> {
    client.on('error', () => {});
    const call = async (): Promise<Socket> => {
      const server = connect(this.target.port, this.target.host);
      await once(server, 'connect');
      return server;
    };
    const server = await until('a server that listens', call, patience).catch(() => undefined);
    if (server && !client.destroyed) this.accept(client, server);
    else (server ?? client).destroy();
  }

  private accept(client: Socket, server: Socket): void {
    const link = { sent: '', client, server, halfOpen: false };
    this.links.add(link);
    client.on('data', (data) => (link.sent += data.toString('latin1', 0, MAX_RECORDED_BYTES - link.sent.length)));
    this.pass(link, 'requests', client, server);
    this.pass(link, 'replies', server, client);
  }

  private pass(link: Link, direction: Direction, from: Socket, to: Socket): void {
    let last: Promise<unknown> = Promise.resolve();
    const enqueue = (act: () => unknown): void => {
      const due = performance.now() + this.latency;
      last = last.then(async () => {
        const wait = due - performance.now();
        if (wait > 0) await sleep(wait);
        while (this.faultOf(link, direction, 'hold')) await once(this.changes, 'change');
        act();
      });
    };
    from.setNoDelay().on('data', (data: Buffer) => {
      const { rewrite, rewriteReply } = this.options;
      const chunk = (direction === 'requests' ? rewrite : rewriteReply)?.(data) ?? data;
      if (!this.shouldDrop(link, direction)) enqueue(() => to.write(chunk));
    });
    // Ignore socket errors: each is followed by a 'close' event, which is handled below.
    from.on('error', () => {});
    from.on('close', () => {
      if (to.destroyed) this.links.delete(link);
      // While a `drop` fault is active, leave the other socket open, so that its peer does not notice the disconnection.
      else if (this.faultOf(link, direction, 'drop')) link.halfOpen = true;
      else enqueue(() => to.destroy());
    });
  }

  private shouldDrop(link: Link, direction: Direction): boolean {
    const next = this.faultOf(link, direction, 'drop-next');
    if (next) this.faults = this.faults.filter((fault) => fault !== next);
    if (!next && !this.faultOf(link, direction, 'drop')) return false;
    this.dropped++;
    return true;
  }

  private faultOf(link: Link, direction: Direction, kind: Fault['kind']): Fault | undefined {
    return this.faults.find(
      (fault) =>
        fault.kind === kind && (fault.direction === direction || fault.direction === 'both') && fault.which(link),
    );
  }
}

function destroy({ client, server }: Link): void {
  client.destroy();
  server.destroy();
}
