import { lockKeyIn } from '../../../lib/backends/redis/keys';
import { evaluate, type Reply } from './lua';
import type { Store, StoredLock, VersionedMap } from './store';

export interface Entry {
  /** A string, or the fields of a hash or sorted set. */
  readonly value: string | ReadonlyMap<string, string>;
  readonly expires: number;
}

/** One Redis primary, from its start or promotion. Implements the commands that nestlock's scripts use. */
export class RedisServer {
  readonly subscribers = new Set<{ readonly channel: string; push(message: string): void }>();
  /** The time at which the replicas stop following this server. */
  abandonedAt = Infinity;
  /** The last time at which WAIT has confirmed that a replica has all writes. */
  confirmedAt = -Infinity;

  /**
   * @param generation - the number of earlier primaries. Two machines take turns as primary, so every second primary has the same `run_id`
   */
  constructor(
    private readonly store: Store & { readonly hasReplicas: boolean },
    readonly data: VersionedMap<Entry>,
    readonly generation: number,
  ) {}

  get #ms(): number {
    return Math.floor(this.store.micros / 1_000);
  }

  eval(script: string, count: number, rest: string[]): Reply {
    const reply = evaluate(script, rest.slice(0, count), rest.slice(count), (...args) => this.command(...args));
    const error = [reply].flat().find((each) => each instanceof Error);
    if (error) this.store.world.fail('script error', error.message);
    return reply;
  }

  locks(): ReadonlyMap<string, StoredLock> {
    const locks = new Map<string, Map<string, number>>();
    for (const [name, { value, expires }] of this.data) {
      const key = expires < this.#ms || name.endsWith(':fence') ? undefined : lockKeyIn(name);
      if (key === undefined) continue;
      const [lock, hasWaiters] = [locks.get(key) ?? new Map<string, number>(), name.endsWith(':queue')];
      if (typeof value === 'string') lock.set(value.slice(0, 36), expires - this.#ms);
      else if (!hasWaiters)
        for (const [id, end] of value) if (+end > this.#ms) lock.set(id.slice(0, 36), +end - this.#ms);
      if (hasWaiters || lock.size > 0) locks.set(key, lock);
    }
    return locks;
  }

  command(...[name, key = '', ...args]: string[]): Reply {
    const entry = this.#get(key);
    const fields = (entry?.value ?? new Map()) as ReadonlyMap<string, string>;
    const option = (word: string) => (args.includes(word) ? Number(args[args.indexOf(word) + 1]) : undefined);
    const sorted = () => [...fields].sort(([a, x], [b, y]) => Number(x) - Number(y) || (a < b ? -1 : 1));
    const listed = (rows: [string, string][]) => (args.includes('WITHSCORES') ? rows.flat() : rows.map(([id]) => id));
    const change = (edit: (copy: Map<string, string>) => unknown): number => {
      const value = new Map(fields);
      edit(value);
      this.data.put(key, value.size > 0 ? { value, expires: entry?.expires ?? Infinity } : undefined);
      return Math.abs(value.size - fields.size);
    };
    switch (name) {
      case 'TIME':
        return [String(Math.floor(this.store.micros / 1e6)), String(this.store.micros % 1e6)];
      case 'INFO':
        return this.#info();
      case 'GET':
        return (entry?.value as string | undefined) ?? null;
      case 'SET': {
        if (args.includes('NX') && entry) return null;
        const expires = option('PXAT') ?? this.#ms + (option('PX') ?? (option('EX') ?? Infinity) * 1_000);
        this.data.put(key, { value: args[0]!, expires });
        return args.includes('GET') ? ((entry?.value as string | undefined) ?? null) : { ok: 'OK' };
      }
      case 'DEL':
      case 'EXISTS': {
        const found = [key, ...args].filter((each) => this.#get(each));
        if (name === 'DEL') for (const each of found) this.data.put(each, undefined);
        return found.length;
      }
      case 'PTTL':
        return !entry ? -2 : entry.expires === Infinity ? -1 : entry.expires - this.#ms;
      case 'PEXPIRE':
      case 'PEXPIREAT': {
        if (!/^-?\d+$/.test(args[0]!)) return new Error('ERR value is not an integer');
        const expires = Number(args[0]) + (name === 'PEXPIRE' ? this.#ms : 0);
        if (entry) this.data.put(key, expires > this.#ms ? { ...entry, expires } : undefined);
        return entry ? 1 : 0;
      }
      case 'ZADD':
        if (args[0] === 'NX' && fields.has(args[2]!)) return 0;
        return args[0] === 'XX' && !fields.has(args[2]!) ? 0 : change((copy) => copy.set(args.at(-1)!, args.at(-2)!));
      case 'HSET':
        return change((copy) => copy.set(args[0]!, args[1]!));
      case 'ZREM':
      case 'HDEL':
        return entry ? change((copy) => args.forEach((id) => copy.delete(id))) : 0;
      case 'ZSCORE':
      case 'HGET':
        return fields.get(args[0]!) ?? null;
      case 'ZCARD':
        return fields.size;
      case 'ZRANGE': {
        const [from, to] = args.map(Number).map((index) => (index < 0 ? fields.size + index : index));
        return listed(sorted().filter((_, index) => index >= from! && index <= to!));
      }
      case 'ZRANGEBYSCORE': {
        const [from, to] = args.map((score) => Number(score.replace('inf', 'Infinity')));
        const found = sorted().filter(([, score]) => Number(score) >= from! && Number(score) <= to!);
        return listed(args.includes('LIMIT') ? found.slice(0, Number(args.at(-1))) : found);
      }
      case 'SCAN': {
        const prefix = args[1]!.slice(0, -1).replace(/\\(.)/g, '$1');
        return ['0', [...this.data.keys()].filter((each) => each.startsWith(prefix) && this.#get(each))];
      }
      case 'PUBSUB':
        return [args[0]!, [...this.subscribers].filter(({ channel }) => channel === args[0]).length];
      case 'PUBLISH':
        return [...this.subscribers].filter(({ channel }) => channel === key).map((each) => each.push(args[0]!)).length;
      default:
        return new Error(`ERR unknown command ${name}`);
    }
  }

  /** Returns the reply to `INFO`. Replication offsets are virtual times in µs, and the replicas' offsets lag by one second. */
  #info(): string {
    const { now } = this.store.world;
    const applied = Math.floor(Math.max(0, Math.min(now - 1_000, this.abandonedAt)) * 1_000);
    const replica = `state=online,offset=${applied}\r\n`;
    return (
      `redis_version:7.0.0\r\nrun_id:run${this.generation % 2}\r\nmaster_replid2:${this.generation}\r\n` +
      `master_repl_offset:${Math.floor(now * 1_000)}\r\n` +
      (this.store.hasReplicas ? `min_slaves_good_slaves:2\r\nslave0:${replica}slave1:${replica}` : '')
    );
  }

  #get(key: string): Entry | undefined {
    const entry = this.data.get(key);
    return entry && entry.expires >= this.#ms ? entry : undefined;
  }
}
