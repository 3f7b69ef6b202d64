// Tests the backend behind a sharding proxy, which routes each script by its first key and never replies with a CROSSSLOT error.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { serviceOn } from './support';

const KEYS = Array.from({ length: 20 }, (_, i) => `order:${i}`);

let servers: RedisServer[];
let shards: Redis[];
let proxy: Server;
let url: string;
const sockets = new Set<Socket>();
/** How the proxy behaves. Without `forwardsInfo`, it rejects all commands except scripts. */
let mode: { shards: number; forwardsInfo: boolean; isLoading?: boolean };
/** The largest number of locks acquired in a single script call so far. */
let largestBatch: number;

function encode(value: unknown): string {
  if (value instanceof Error) return `-${value.message}\r\n`;
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encode).join('')}`;
  if (typeof value === 'number') return `:${value}\r\n`;
  return typeof value === 'string' ? `$${value.length}\r\n${value}\r\n` : '$-1\r\n';
}

/** Returns the first command in ASCII text, and the rest of the text. Returns `undefined` if the command is incomplete. */
function decode(text: string): { command: string[]; rest: string } | undefined {
  const [header, count] = /^\*(\d+)\r\n/.exec(text) ?? [];
  if (!header) return undefined;
  const command: string[] = [];
  let rest = text.slice(header.length);
  while (command.length < Number(count)) {
    const [prefix, length] = /^\$(\d+)\r\n/.exec(rest) ?? [];
    const end = (prefix?.length ?? Infinity) + Number(length);
    if (!(rest.length >= end + 2)) return undefined;
    command.push(rest.slice(prefix!.length, end));
    rest = rest.slice(end + 2);
  }
  return { command, rest };
}

async function route([name, ...args]: string[]): Promise<unknown> {
  const decoded = args.map((arg) => Buffer.from(arg, 'latin1'));
  if (/^info$/i.test(name!) && mode.forwardsInfo) return shards[0]!.call(name!, ...decoded);
  if (!/^eval/i.test(name!)) throw new Error(`ERR unknown command '${name}'`);
  if (mode.isLoading && args[0]!.includes('run_id')) throw new Error('LOADING Redis is loading the dataset in memory');
  largestBatch = Math.max(largestBatch, args.filter((arg) => arg === 'acquire').length);
  const tag = /\{(.*?)\}/.exec(args[2]!)![1]!;
  return shards[createHash('sha1').update(tag).digest()[0]! % mode.shards]!.call(name!, ...decoded);
}

function serve(socket: Socket): void {
  let text = '';
  let written: Promise<unknown> = Promise.resolve();
  sockets.add(socket.on('error', () => undefined));
  socket.setEncoding('latin1').on('data', (data: string) => {
    text += data;
    for (let next; (next = decode(text)); text = next.rest) {
      const reply = route(next.command).catch((error: unknown) => error);
      written = Promise.all([reply, written]).then(([value]) => socket.write(encode(value)));
    }
  });
}

beforeAll(async () => {
  servers = await Promise.all([startRedis(), startRedis()]);
  shards = servers.map((server) => new Redis(server.url, { protocol: 2 }));
  await once((proxy = createServer(serve).listen(0, '127.0.0.1')), 'listening');
  url = `redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
});
beforeEach(async () => {
  largestBatch = 0;
  await Promise.all(shards.map((shard) => shard.flushall()));
});
afterAll(async () => {
  proxy?.close();
  for (const shard of shards ?? []) shard.disconnect();
  await Promise.all(servers.map((server) => server.stop()));
});

/** Acquires all `KEYS` concurrently in one service, and returns how many of these locks a second service can acquire as well. */
async function heldTwice(target: () => RedisBackendOptions, before?: (burst: () => Promise<unknown>) => Promise<void>) {
  const [first, second] = [await serviceOn(target()), await serviceOn(target())];
  try {
    await before?.(() => Promise.all(KEYS.map((key) => first.run(key, () => undefined))));
    await Promise.all(KEYS.map((key) => first.acquire(key, { onShutdown: 'release' })));
    let count = 0;
    for (const key of KEYS) if ((await second.tryRun(key, () => undefined)).ran) count++;
    return count;
  } finally {
    await Promise.all([first.close(), second.close()]);
  }
}

describe.each([true, false])('behind a proxy with two shards; it forwards INFO: %p', (forwardsInfo) => {
  it.each<[string, () => RedisBackendOptions]>([
    ['ioredis', () => ({ url })],
    ['ioredis without notifications', () => ({ url, notifications: false })],
    ['node-redis', () => ({ client: createClient({ url, RESP: 2 }) })],
  ])('no lock has two holders: %s', async (_, target) => {
    mode = { shards: 2, forwardsInfo };
    expect([await heldTwice(target), largestBatch]).toEqual([0, 1]);
  });
});

it('a proxy that rejects INFO gets no batch while it has one shard, since it may get more', async () => {
  mode = { shards: 1, forwardsInfo: false };
  expect([await heldTwice(() => ({ url })), largestBatch]).toEqual([0, 1]);
});

it('a single server gets batches, and is checked again after a reconnection', async () => {
  mode = { shards: 1, forwardsInfo: true };
  const count = await heldTwice(
    () => ({ url }),
    async (burst) => {
      await burst();
      expect(largestBatch).toBe(KEYS.length);
      mode.shards = 2;
      for (const socket of sockets) socket.destroy();
      await until('two new connections', () => [...sockets].filter(({ destroyed }) => !destroyed).length === 2);
    },
  );
  expect(count).toBe(0);
});

it('a check that fails with a temporary error is repeated later', async () => {
  mode = { shards: 1, forwardsInfo: true, isLoading: true };
  await heldTwice(
    () => ({ url }),
    async (burst) => {
      await burst();
      expect(largestBatch).toBe(1);
      mode.isLoading = false;
      await until('a batch', () =>
        sleep(1_000)
          .then(burst)
          .then(() => largestBatch > 1),
      );
    },
  );
});
