import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import Redis from 'ioredis'; // ioredis 5.0 has no named export
import { movableClock, setClock, removeClockFiles } from './clock';
import type { Host } from './network';
import { program } from './program';
import { Server, startOnFreePort } from './server';

export interface RedisOptions {
  /** Additional lines for redis.conf, such as `'maxmemory-policy allkeys-lru'` or `'user ada on >secret ~* &* +@all'`. */
  readonly conf?: readonly string[];
  /** The server's password, which is included in `url`. Default: none. */
  readonly password?: string;
  /** Lets `setClock` change the server's clock. */
  readonly movableClock?: boolean;
  /** Starts a Sentinel. Pass the lines of its sentinel.conf in `conf`. */
  readonly sentinel?: boolean;
  /** The network namespace of the server. Default: this machine. */
  readonly on?: Host | undefined;
}

/** The Unix socket in the server's folder, through which `command` reaches a server in another network namespace. */
const SOCKET = 'socket';

const OTHERWISE = 'Or use a server of your own: pass --url to the demo.';

export function redisProgram(): Promise<string> {
  return program('redis-server', 'redis-server', OTHERWISE);
}

/** Starts Redis without persistence. */
export async function startRedis(options: RedisOptions = {}): Promise<RedisServer> {
  const binary = await redisProgram();
  const before = options.movableClock ? await movableClock() : () => [];
  return startOnFreePort((port) => new RedisServer(port, options, (folder) => [...before(folder), binary]));
}

export class RedisServer extends Server {
  readonly url: string;

  /** @param binary - returns the path of redis-server, preceded by any command prefix */
  constructor(
    port: number,
    private readonly options: RedisOptions,
    binary: (folder: string) => readonly string[],
  ) {
    const { sentinel, conf = [], password, on } = options;
    super(
      {
        name: sentinel ? 'sentinel' : 'redis',
        on,
        prepare({ host, folder }) {
          const lines = [`bind ${host}`, `port ${port}`, `dir ${folder}`];
          if (!sentinel) lines.push('save ""', 'appendonly no', 'repl-diskless-sync-delay 0');
          if (on) lines.push(`unixsocket ${join(folder, SOCKET)}`, 'protected-mode no');
          if (password) lines.push(`requirepass ${password}`);
          writeFileSync(join(folder, 'redis.conf'), [...lines, ...conf, ''].join('\n'));
          if (options.movableClock) setClock(folder, 0);
        },
        command: ({ folder }) => [...binary(folder), join(folder, 'redis.conf'), ...(sentinel ? ['--sentinel'] : [])],
        ready: sentinel ? /Sentinel ID is/ : /Ready to accept connections/,
      },
      port,
    );
    this.url = `redis://${password ? `:${encodeURIComponent(password)}@` : ''}${this.host}:${port}`;
  }

  override async start(): Promise<void> {
    await super.start();
    if (this.options.movableClock) removeClockFiles(this.pid);
  }

  /** Kills the server and restarts it without data, as after a crash without a snapshot. */
  async restartEmpty(): Promise<void> {
    await this.kill();
    rmSync(join(this.folder, 'dump.rdb'), { force: true });
    await this.start();
  }

  /** Shifts the server's clock by `offset` ms from the real time. A negative offset sets it back. Requires `movableClock`. */
  setClock(offset: number): void {
    if (!this.options.movableClock) throw new Error('Expected a Redis that was started with "movableClock"');
    setClock(this.folder, offset);
  }

  /** Counts the replicas that have finished their first synchronisation and are connected. */
  async countReplicas(): Promise<number> {
    const info = (await this.command('info', 'replication')) as string;
    return info.match(/^slave\d+:.*state=online/gm)?.length ?? 0;
  }

  /** Sends one command on a new connection. */
  async command(name: string, ...args: (string | number)[]): Promise<unknown> {
    const { on, password } = this.options;
    const options = { lazyConnect: true, maxRetriesPerRequest: 0, retryStrategy: () => null };
    const client = on
      ? new Redis({ path: join(this.folder, SOCKET), ...(password && { password }), ...options })
      : new Redis(this.url, options);
    // Ignore error events, because a connection error also rejects the command below.
    client.on('error', () => {});
    try {
      return await client.call(name, ...args);
    } finally {
      client.disconnect();
    }
  }
}
