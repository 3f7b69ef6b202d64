import { show } from './checks';

type Row = readonly [words: RegExp, call: string, entry: string];

const REDIS: Row = [/redis|valkey/i, 'redisBackend("redis://…")', 'redis'];

/** The functions that create backends, by the words for their stores. */
const BACKENDS: readonly Row[] = [
  REDIS,
  [/postgres|\bpg\b|BoundPool/i, 'postgresBackend("postgres://…")', 'postgres'],
  [/mysql|maria|PromisePool/i, 'mysqlBackend("mysql://…")', 'mysql'],
  [/mongo|NativeConnection/i, 'mongoBackend("mongodb://…")', 'mongodb'],
  [/zookeeper|\bzk\b/i, 'zookeeperBackend("zk1:2181")', 'zookeeper'],
  [/sqlite|\.db\b/i, 'sqliteBackend("locks.db")', 'sqlite'],
];

/** How options begin that say where a store is. */
const STORE =
  /^(url|uri|dsn|host|port|connection|client|store|type|driver|redis|valkey|postgres|mysql|mongo|zookeeper|sqlite)/i;

/** What to write instead of a URL, a name or a client of a store. `undefined` if the value is none of them. */
export function backendFor(value: unknown): string | undefined {
  const shown = 'evalsha' in Object(value) ? 'a client of Redis' : show(value);
  const [, call, entry] = BACKENDS.find(([words]) => words.test(shown)) ?? [];
  return call && `${call}, from "nestlock/${entry}"`;
}

/** The same, for an option of this name. */
export function backendForOption(name: string, value: unknown): string | undefined {
  if (!STORE.test(name)) return undefined;
  return backendFor(value) ?? backendFor(name) ?? `${REDIS[1]}, from "nestlock/${REDIS[2]}"`;
}
