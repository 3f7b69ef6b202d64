import { LockService } from '../../../../lib/core/lock-service';
import { startProxy, type Target, type TcpProxy } from '../../../support/servers/proxy';
import type { Database, Options } from '../databases';

/** The TTL of the locks. Locks are renewed every 20 s, so at least 40 s remain for a failover on a busy machine. */
const TTL = '60s';

/** One address for a changing primary, like a virtual IP. */
export interface Address {
  readonly url: string;
  readonly proxy: TcpProxy;
  /** Sends new connections to another server. */
  moveTo(server: Target): void;
}

/** Owns the servers and clients of one test, so that tests can run concurrently. */
export class Scenario {
  readonly #services: LockService[] = [];
  readonly #servers: (() => Promise<void>)[] = [];

  constructor(readonly database: Database) {}

  /** Waits until the servers have started, and registers them to be stopped after the test. */
  async use<T extends { stop(): Promise<void> }>(starting: Promise<T>): Promise<T> {
    const servers = await starting;
    this.#servers.push(() => servers.stop());
    return servers;
  }

  async address({ host, port, url }: Required<Target>): Promise<Address> {
    const target = { host, port, url };
    const proxy = await startProxy(target);
    this.#servers.push(() => proxy.close());
    return { url: proxy.url, proxy, moveTo: (server) => void (target.port = server.port) };
  }

  /** Opens a service with its own connections, as in a separate process. */
  async service({ url }: { readonly url: string }, options: Options = {}): Promise<LockService> {
    const backend = this.database.backend({ url, commandTimeout: '30s', ...options });
    const service = new LockService({ backend, ttl: TTL, waitTimeout: TTL, shutdownTimeout: 0, warn: () => {} });
    this.#services.push(service);
    await service.open();
    return service;
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#services.map((service) => service.close()));
    await Promise.all(this.#servers.map((stop) => stop()));
  }
}

/** Returns a test function that runs `body` in a new scenario. */
export function scenario(database: Database, body: (scenario: Scenario) => Promise<void>): () => Promise<void> {
  return async () => {
    const current = new Scenario(database);
    try {
      await body(current);
    } finally {
      await current.close();
    }
  };
}
