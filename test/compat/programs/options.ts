// Checks that nestlock's options still accept the values that earlier releases accepted.
import { LockService, memoryBackend } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { zookeeperBackend } from 'nestlock/zookeeper';

const TIMES = [20_000, 1.5e6, '20000ms', '20.5s', '2 minutes', '1h', '1d'];

const forService = {
  ttl: TIMES,
  waitTimeout: [...TIMES, 0, Infinity],
  prefix: ['', 'app:', 'x'.repeat(256)],
  maxLocalHandoffs: [0, 1, 1_000],
  shutdownTimeout: [...TIMES, 0],
  busyStatus: [400, 409, 423, 599],
  instance: [undefined, 'ledger'],
  warn: [undefined, null, false, () => {}],
};

const forCalls = {
  ttl: [...TIMES, undefined],
  waitTimeout: [...TIMES, 0, Infinity, undefined],
  signal: [new AbortController().signal, undefined],
  mode: ['exclusive', 'shared', undefined],
  permits: [1, 1_000, undefined],
  minHold: [0, 1, '1ms', undefined],
  maxHold: [...TIMES, undefined],
  label: ['', 'nightly', undefined],
};

const forBackends = {
  redis: [
    redisBackend,
    ['redis://cache', 'rediss://cache:6380/1', { url: 'redis://cache', commandTimeout: '2s', notifications: false }],
    [{ options: { host: 'cache' } }, { url: 'redis://cache', replicas: { atLeast: 1, timeout: '50ms' } }],
    [{ sentinels: [{ host: 'cache', port: 26379 }], name: 'main' }, { cluster: [{ host: 'cache', port: 6379 }] }],
  ],
  zookeeper: [
    zookeeperBackend,
    ['zk', 'zk1:2181,zk2:2181', 'zk:2181/app', '[::1]:2181', { connect: 'zk', root: '/a/b', auth: 'user:password' }],
    [{ connect: 'zk', sessionTimeout: 1_000, commandTimeout: '1s', options: { debug_level: 1 }, curator: 'mutex' }],
  ],
  postgres: [
    postgresBackend,
    ['postgres://db/app', 'postgresql://db/app', { options: { host: 'db' } }, { url: 'postgres://db', table: 'a.b' }],
    [{ url: 'postgres://db', strategy: 'transaction', maxConnections: 5, createTable: false }],
    [
      { url: 'postgres://db', strategy: 'optimistic', attempts: 3 },
      { url: 'postgres://db', notifications: false },
    ],
  ],
  mysql: [
    mysqlBackend,
    ['mysql://db/app', 'mariadb://db/app', { options: { host: 'db' } }, { url: 'mysql://db', table: 'a.b' }],
    [{ url: 'mysql://db', strategy: 'optimistic', attempts: 3 }],
  ],
} as const;

const KEYS = [
  'order:7',
  'x'.repeat(1_024),
  '漢😀',
  ['a', 'b'],
  ['a', 'a'],
  Array.from({ length: 100 }, (_, i) => `k${i}`),
];

export const questions: Record<string, () => unknown> = {};

/** Registers one compatibility check per value. Each check verifies that the value is accepted. */
function ask(name: string, values: readonly unknown[], accept: (value: never) => unknown): void {
  for (const value of values) {
    const text = typeof value === 'object' ? JSON.stringify(value) : String(value);
    questions[`${name}: ${text.slice(0, 100)}`] = async () => {
      await accept(value as never);
      return 'accepted';
    };
  }
}

for (const [option, values] of Object.entries(forService)) {
  ask(`LockService ${option}`, values, (value) => new LockService({ backend: memoryBackend(), [option]: value }));
}
const locks = new LockService({ backend: memoryBackend() });
let keys = 0;
const newKey = (): string => `k${++keys}`;
for (const [option, values] of Object.entries(forCalls)) {
  ask(`run ${option}`, values, (value) => locks.run(newKey(), () => 1, { [option]: value }));
  ask(`acquire ${option}`, values, async (value) => (await locks.acquire(newKey(), { [option]: value })).release());
}
ask('key', KEYS, (key) => locks.run(key, () => 1));
for (const [name, [create, ...values]] of Object.entries(forBackends)) ask(name, values.flat(), create);
