import { EventEmitter } from 'node:events';
import type { Process } from '../process';
import type { Reply } from './lua';
import type { RedisStore } from './redis';
import type { RedisServer } from './redis-server';

/** A TCP connection. Each direction delivers in order. */
interface Socket {
  readonly server: RedisServer;
  /** The arrival times of the last request and the last reply. */
  readonly last: { request: number; reply: number };
  readonly close: () => void;
  isClosed: boolean;
  subscription?: { readonly channel: string; push(message: string): void };
}

interface Command {
  readonly describe: () => string;
  readonly run: (socket: Socket) => Reply;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: Error) => void;
}

/** The part of ioredis that the backend uses: ordered commands, an offline queue, and reconnection. */
export class RedisClient extends EventEmitter {
  status = 'wait';
  readonly options = {};
  readonly #unanswered = new Set<Command>();
  #socket: Socket | undefined;
  #attempts = 0;

  constructor(
    private readonly store: RedisStore,
    private readonly owner: Process,
  ) {
    super();
  }

  duplicate(): RedisClient {
    const client = new RedisClient(this.store, this.owner);
    void client.connect();
    return client;
  }

  async connect(): Promise<void> {
    const { store, owner } = this;
    this.status = 'connecting';
    this.#receive(() => {
      if (this.status === 'end') return;
      if (store.refuses(owner)) {
        this.emit('error', new Error('connect ECONNREFUSED'));
        return this.#onClosed(true);
      }
      // The server closes the connection. Requests in flight are lost.
      const close = (): void => {
        this.#forget(socket);
        this.#receive(() => this.#socket === socket && this.#onClosed(true));
      };
      const socket: Socket = { server: store.serverFor(owner), last: { request: 0, reply: 0 }, close, isClosed: false };
      owner.connections.add(close);
      [this.#socket, this.status, this.#attempts] = [socket, 'ready', 0];
      for (const command of this.#unanswered) this.#write(socket, command);
      this.emit('ready');
    });
  }

  /** Closes the client's end. Requests in flight still arrive, because the kernel keeps sending them. */
  disconnect(reconnects = false): void {
    const socket = this.#socket;
    if (socket) this.store.world.at(this.#arrival(socket, 'request'), undefined, () => this.#forget(socket));
    if (socket || !reconnects) this.#onClosed(reconnects);
  }

  evalsha(_: string, count: number, ...rest: string[]): Promise<Reply> {
    return this.eval(this.owner.copy.get('backends/redis/script', 'SCRIPT'), count, ...rest);
  }

  eval(script: string, count: number, ...rest: string[]): Promise<Reply> {
    const keys = (): string => [...new Set(rest.slice(0, count).map((key) => key.replace(/}.*/, '}')))].join();
    return this.#send(
      () => [keys(), ...rest.slice(count)].join(' '),
      ({ server }) => server.eval(script, count, rest),
    );
  }

  info(): Promise<Reply> {
    return this.#command('INFO');
  }

  publish(channel: string, message: string): Promise<Reply> {
    return this.#command('PUBLISH', channel, message);
  }

  /** Supports one SCAN or WAIT. */
  pipeline([[name, ...args]]: [unknown[]]) {
    const wait = ({ server }: Socket): number => {
      const { now } = this.store.world;
      if (now >= server.abandonedAt) return 0;
      server.confirmedAt = now;
      return 2;
    };
    const send = () => (name === 'wait' ? this.#send(() => 'WAIT', wait) : this.#command('SCAN', ...args.map(String)));
    return { exec: async () => [[null, await send()]] };
  }

  subscribe(channel: string): Promise<Reply> {
    const subscribe = (socket: Socket): number => {
      const push = (message: string): void => {
        this.store.world.log?.(`  Redis notifies ${this.owner.name}: ${message}`);
        this.#reply(socket, () => this.emit('message', channel, message));
      };
      socket.server.subscribers.add((socket.subscription ??= { channel, push }));
      return 1;
    };
    return this.#send(() => 'SUBSCRIBE', subscribe);
  }

  #command(...args: string[]): Promise<Reply> {
    return this.#send(
      () => args[0]!,
      ({ server }) => server.command(...args),
    );
  }

  #send(describe: Command['describe'], run: Command['run']): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.status === 'end') return reject(new Error('Connection is closed.'));
      const command = { describe, run, resolve, reject };
      this.#unanswered.add(command);
      if (this.#socket) this.#write(this.#socket, command);
      else if (this.status === 'wait') void this.connect();
    });
  }

  #write(socket: Socket, command: Command): void {
    const { world } = this.store;
    world.at(this.#arrival(socket, 'request'), undefined, () => {
      if (socket.isClosed) return;
      const reply = command.run(socket);
      const server = `Redis ${socket.server.generation}`;
      // Keep the 32 identical requests with which `topologyOf` samples the server's `run_id` out of the trace.
      const isSample = typeof reply === 'string' && reply.startsWith('run_id');
      if (!isSample)
        world.log?.(`  ${this.owner.name} to ${server}: ${command.describe()} -> ${JSON.stringify(reply)}`);
      this.#reply(socket, () => this.#unanswered.delete(command) && command.resolve(reply));
    });
  }

  #reply(socket: Socket, action: () => unknown): void {
    const deliver = () => this.#socket === socket && !socket.isClosed && action();
    this.store.world.at(this.#arrival(socket, 'reply'), this.owner, deliver);
  }

  #receive(action: () => unknown): void {
    this.store.world.at(this.owner.arrival('reply'), this.owner, action);
  }

  #arrival({ last }: Socket, direction: 'request' | 'reply'): number {
    return (last[direction] = Math.max(last[direction], this.owner.arrival(direction)));
  }

  #forget(socket: Socket): void {
    socket.isClosed = true;
    socket.server.subscribers.delete(socket.subscription!);
    this.owner.connections.delete(socket.close);
  }

  /** Handles a closed connection. Unanswered commands are rejected, because the backend sets `maxRetriesPerRequest` to 0. */
  #onClosed(reconnects: boolean): void {
    [this.#socket, this.status] = [undefined, reconnects ? 'reconnecting' : 'end'];
    const name = reconnects ? 'MaxRetriesPerRequestError' : 'Error';
    for (const { reject } of this.#unanswered) reject(Object.assign(new Error('Connection is closed.'), { name }));
    this.#unanswered.clear();
    this.emit('close');
    const delay = Math.min(50 * ++this.#attempts, 1_000) + this.owner.fraction() * 50;
    if (reconnects) this.owner.after(delay, () => this.status === 'end' || this.connect());
  }
}
