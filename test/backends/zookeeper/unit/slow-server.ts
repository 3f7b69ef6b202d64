import { EventEmitter } from 'node:events';
import { Code, CONNECTED, Flags, type Stat } from '../../../../lib/backends/zookeeper/client';
import type { Driver } from '../../../../lib/backends/zookeeper/driver';
import { parentOf } from '../../../../lib/backends/zookeeper/paths';
import type { Clock } from '../../../../lib/core/runtime/clock';

type Done = (code: number, message: string, ...values: never[]) => void;

const SESSION_ID = '1';

/** A driver whose server answers a connection's requests in order, at a fixed rate on the given clock. It never fires watches. */
export class SlowServer {
  /** How long the server needs for one request, in ms. A change also applies to the requests that are waiting. */
  requestTime = 1;
  /** Whether the next request finds its connection broken. */
  isBroken = false;
  /** The status code of each request. */
  code: number = Code.ok;
  /** The greatest number of requests that have awaited their replies on one connection. */
  mostUnanswered = 0;
  /** How many heartbeats the server has received. */
  heartbeats = 0;
  readonly Driver: Driver;
  readonly #children = new Map<string, Set<string>>();
  #zxid = 1;

  constructor(readonly clock: Clock) {
    this.Driver = Client.bind(undefined, this) as unknown as Driver;
  }

  /** Creates a sequential node, and returns its path. */
  createSequential(prefix: string): string {
    this.#zxid++;
    const path = prefix + String(this.#zxid).padStart(10, '0');
    this.childrenOf(parentOf(path)).add(nameOf(path));
    return path;
  }

  delete(path: string): void {
    this.childrenOf(parentOf(path)).delete(nameOf(path));
  }

  childrenOf(path: string): Set<string> {
    const children = this.#children.get(path) ?? new Set();
    this.#children.set(path, children);
    return children;
  }

  get stat(): Stat {
    return { pzxid: this.#zxid, ephemeralOwner: SESSION_ID };
  }
}

/** How often a client executes the requests that are due, in ms. */
const STEP = 10;

class Client extends EventEmitter {
  state = CONNECTED;
  readonly timeout: number;
  readonly client_id = SESSION_ID;
  readonly #requests: { readonly done: Done; readonly execute: () => unknown[] }[] = [];
  /** The time that the server has spent on the oldest request, in ms. */
  #spent = 0;

  constructor(
    private readonly server: SlowServer,
    config: { readonly timeout: number },
  ) {
    super();
    this.timeout = config.timeout;
  }

  init(): void {
    this.server.clock.setTimeout(() => {
      this.emit('connect');
      this.#step();
    }, STEP);
  }

  close(): void {
    this.state = 0;
    for (const { done } of this.#requests.splice(0)) done(Code.closing, 'closing');
  }

  a_create(path: string, _data: string, flags: number, done: Done): number {
    const isSequential = flags === Flags.ephemeralSequential;
    return this.#send(done, () => [isSequential ? this.server.createSequential(path) : path]);
  }

  a_delete_(path: string, _version: number, done: Done): number {
    return this.#send(done, () => [this.server.delete(path)]);
  }

  a_get_children2(path: string, _watch: boolean, done: Done): number {
    return this.#send(done, () => [[...this.server.childrenOf(path)], this.server.stat]);
  }

  a_set(_path: string, _data: string, _version: number, done: Done): number {
    this.server.heartbeats++;
    return this.#send(done, () => []);
  }

  a_get(_path: string, _watch: boolean, done: Done): number {
    return this.#send(done, () => [this.server.stat, null]);
  }

  a_sync(_path: string, done: Done): number {
    return this.#send(done, () => []);
  }

  #send(done: Done, execute: () => unknown[]): number {
    const { server } = this;
    if (server.isBroken) {
      server.isBroken = false;
      this.state = 0;
      return Code.connectionLoss;
    }

    this.#requests.push({ done, execute });
    server.mostUnanswered = Math.max(server.mostUnanswered, this.#requests.length);
    return Code.ok;
  }

  #step(): void {
    if (this.state !== CONNECTED) return;

    const { requestTime, clock } = this.server;
    this.#spent = Math.min(this.#spent, requestTime) + STEP;
    while (this.#requests.length > 0 && this.#spent >= requestTime) {
      this.#spent -= requestTime;
      const { done, execute } = this.#requests.shift()!;
      done(this.server.code, '', ...(execute() as never[]));
    }

    if (requestTime === Infinity || this.#requests.length === 0) this.#spent = 0;
    clock.setTimeout(() => this.#step(), STEP);
  }
}

function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}
