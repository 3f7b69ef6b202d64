import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { HOST } from '../servers/ports';
import { startProxy, type Target, type TcpProxy } from '../servers/proxy';

/**
 * The proxies and unreachable servers of one conformance case. An unused port cannot represent an unreachable server,
 * because another process could take the port.
 */
export class CaseListeners {
  readonly #closers: (() => unknown)[] = [];

  async startProxy(server: Target): Promise<TcpProxy> {
    const proxy = await startProxy(server);
    this.#closers.push(() => proxy.close());
    return proxy;
  }

  /** Starts one proxy for each server, and returns the proxies in the order of the servers. */
  async startProxies(servers: readonly Target[]): Promise<TcpProxy[]> {
    const proxies: TcpProxy[] = [];
    for (const server of servers) proxies.push(await this.startProxy(server));
    return proxies;
  }

  /** Starts a server that accepts connections, and never replies. */
  startSilentServer(): Promise<Target> {
    return this.#listen((socket) => {
      socket.on('error', () => undefined);
      this.#closers.push(() => socket.destroy());
    });
  }

  /** Starts a server that closes every connection. */
  startRejectingServer(): Promise<Target> {
    return this.#listen((socket) => socket.destroy());
  }

  async close(): Promise<void> {
    await Promise.all(this.#closers.map((close) => close()));
  }

  async #listen(onConnection: (socket: Socket) => void): Promise<Target> {
    const server = createServer(onConnection);
    await once(server.listen(0, HOST), 'listening');
    this.#closers.push(() => server.close());

    const { port } = server.address() as AddressInfo;
    return { host: HOST, port };
  }
}
