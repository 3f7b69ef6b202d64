// The contract of `LockStore` in `@nestjs/locks`, on a real server of each kind with leases.
// The tests do not install that package.
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  LockConfigError,
  LockModule,
  LockService,
  LockShutdownError,
  LockUnavailableError,
  memoryBackend,
} from 'nestlock';
import { type LockStore, lockStore } from 'nestlock/lock-store';
import { boot, closeLater, SpyBackend } from '../../nest/support';
import { makeBackend } from '../../support/processes/backend-choice';
import { until } from '../../support/servers/until';
import { type Place, type Store, STORES } from '../../support/faults/stores';

const [SHORT, LONG, MONTH] = [300, 600_000, 30 * 86_400_000];
const BUSY = { acquired: false };
const TERMS = { ttl: 10_000, commandTimeout: 20_000 };

const { zookeeper, 'postgres-transaction': transaction, 'mysql-transaction': _, ...withLeases } = STORES;

async function tokenOf(store: LockStore, ...args: Parameters<LockStore['acquire']>): Promise<number> {
  const result = await store.acquire(...args);
  if (!result.acquired) throw new Error(`Expected ${args[1]} to acquire ${args[0]}`);
  return result.fencingToken;
}

jest.setTimeout(120_000);

describe.each([
  ['memory', undefined],
  ...Object.entries<Store>(withLeases).filter(([, store]) => !store.isSkipped),
] as const)('%s', (_, kind) => {
  const memory = memoryBackend();
  let server: Place | undefined;
  let a: LockStore, b: LockStore, key: string;
  const connect = () => (kind ? makeBackend(kind.connect(server!, TERMS)) : memory);

  beforeAll(async () => {
    server = await kind?.start();
    [a, b] = [lockStore(connect()), lockStore(connect())];
    for (const store of [a, b]) await store.onModuleInit();
  });
  afterAll(async () => {
    for (const store of [a, b]) await store.onApplicationShutdown();
    await server?.stop();
  });
  beforeEach(() => (key = randomUUID()));

  it('grants a lock once, and only its owner can renew or release it, from any process', async () => {
    expect([await a.renew(key, 'x', LONG), await a.release(key, 'x')]).toEqual([false, false]);
    await tokenOf(a, key, 'x', MONTH);
    expect([await a.acquire(key, 'x', 1), await b.acquire(key, 'y', LONG)]).toEqual([BUSY, BUSY]);
    expect([await b.renew(key, 'y', 1), await b.release(key, 'y')]).toEqual([false, false]);
    expect([await a.renew(key, 'x', MONTH), await b.renew(key, 'x', MONTH)]).toEqual([true, true]);
    expect(await a.acquire(key, 'x', LONG)).toEqual(BUSY);
    expect([await b.release(key, 'x'), await a.release(key, 'x')]).toEqual([true, false]);
    expect(await a.renew(key, 'x', LONG)).toBe(false);
  });

  it('treats an expired lock as missing', async () => {
    const stale = await tokenOf(a, key, 'x', SHORT);
    await tokenOf(a, `${key}2`, 'x', SHORT);
    await sleep(SHORT + 200);
    expect([await a.renew(key, 'x', LONG), await a.release(`${key}2`, 'x')]).toEqual([false, false]);
    expect(await tokenOf(b, key, 'y', LONG)).toBeGreaterThan(stale);
    expect([await a.renew(key, 'x', 1), await a.release(key, 'x')]).toEqual([false, false]);
    expect(await b.release(key, 'y')).toBe(true);
  });

  it('applies the ttl of a renewal, whether it is shorter or longer', async () => {
    await tokenOf(a, key, 'x', LONG);
    const locks = closeLater(new LockService({ backend: connect() }));
    expect(await a.renew(key, 'x', 2 * LONG)).toBe(true);
    expect((await locks.inspect(key)).holders[0]!.remainingTime).toBeGreaterThan(LONG);
    expect(await a.renew(key, 'x', SHORT)).toBe(true);
    await until('the expiry', async () => (await b.acquire(key, 'y', LONG)).acquired, 30_000);
  });

  it('has one winner among concurrent callers, with increasing safe integers as tokens', async () => {
    let last = 0;
    for (let round = 0; round < 4; round++) {
      const owners = Array.from({ length: 16 }, (_, i) => `${round}-${i % 12}`);
      const results = await Promise.all(owners.map((owner, i) => (i % 2 ? a : b).acquire(key, owner, LONG)));
      const winners = results.flatMap((each, i) => (each.acquired ? { ...each, owner: owners[i]! } : []));
      expect(winners).toHaveLength(1);
      const { fencingToken, owner } = winners[0]!;
      expect([Number.isSafeInteger(fencingToken), fencingToken > last]).toEqual([true, true]);
      expect([await a.renew(key, owner, LONG), await a.release(key, owner)]).toEqual([true, true]);
      last = fencingToken;
    }
  });

  it('distinguishes similar and long keys', async () => {
    const long = '語'.repeat(460);
    const keys = ['a', 'A', 'a ', '\u00f1', 'n\u0303', '{a}', 'a/b', `${long}1`, `${long}2`].map((end) => key + end);
    for (const each of keys) await tokenOf(a, each, 'x', LONG);
    for (const each of keys) expect(await b.release(each, 'x')).toBe(true);
  });

  it.each([undefined, 'shop:'])("excludes nestlock's locks with the prefix %p", async (prefix) => {
    const backend = connect();
    const [store, locks] = [lockStore(backend, { prefix }), closeLater(new LockService({ backend, prefix }))];
    const token = await tokenOf(store, key, 'x', LONG);
    expect(await locks.tryAcquire(key)).toBeNull();
    await store.release(key, 'x');
    await locks.run(key, async ({ fencingToken }) => {
      expect([fencingToken > token, await store.acquire(key, 'y', LONG)]).toEqual([true, BUSY]);
    });
    await store.onApplicationShutdown();
  });
});

it('keeps a lock in a SQLite file until its ttl has passed, even after its process has exited', async () => {
  const place = await STORES.sqlite.start();
  const choice = STORES.sqlite.connect(place, TERMS);
  const script = `
    const backend = require('../../support/processes/backend-choice.ts').makeBackend(${JSON.stringify(choice)});
    require('../../../lib/lock-store/index.ts').lockStore(backend).acquire('k', 'x', ${LONG}).then(() => process.exit());`;
  execFileSync(process.execPath, ['--require', '../../../scripts/typescript.cjs', '-e', script], { cwd: __dirname });
  const store = lockStore(makeBackend(choice));
  const result = await store.acquire('k', 'y', LONG);
  await store.onApplicationShutdown();
  await place.stop();
  expect(result).toEqual(BUSY);
});

it('reports an unreachable store as an error, not as a busy or lost lock', async () => {
  const server = await STORES.redis.start();
  const store = lockStore(makeBackend(STORES.redis.connect(server, { ttl: LONG, commandTimeout: 1_000 })));
  await until('a lock', () => tokenOf(store, randomUUID(), 'x', LONG).catch(() => 0));
  await server.stop();
  const results = await Promise.allSettled([
    store.acquire('k', 'x', LONG),
    store.renew('k', 'x', LONG),
    store.release('k', 'x'),
  ]);
  await store.onApplicationShutdown();
  expect(results).toEqual(Array(3).fill({ status: 'rejected', reason: expect.any(LockUnavailableError) as Error }));
});

it.each([false, true])(
  'opens and closes its backend once with the application; shared with LockModule: %p',
  async (isShared) => {
    const backend = Object.assign(new SpyBackend(), { resume: async () => null });
    const providers = [{ provide: 'store', useFactory: () => lockStore(backend) }];
    const app = await boot({ imports: isShared ? [LockModule.forRoot({ backend })] : [], providers });
    const store = app.get<LockStore>('store');
    expect([backend.opened, backend.closed]).toEqual([1, 0]);
    await app.close();
    expect([backend.opened, backend.closed]).toEqual([1, 1]);
    await expect(store.acquire('k', 'x', LONG)).rejects.toThrow(LockShutdownError);
  },
);

it.each([zookeeper, transaction])('rejects a backend without leases', (kind) => {
  const backend = makeBackend(kind.connect({ host: '127.0.0.1', port: 1, url: 'postgres://127.0.0.1:1/app' }, TERMS));
  expect(() => lockStore(backend)).toThrow(/^lockStore\(\) cannot be used with the backend/);
});

it('rejects invalid input', async () => {
  expect(() => lockStore('redis://cache' as never)).toThrow(/Expected "backend" to be a LockBackend/);
  expect(() => lockStore(memoryBackend(), { ttl: 1 } as never)).toThrow(/Unknown option "ttl" of lockStore/);
  const store = lockStore(memoryBackend());
  await expect(store.acquire('', 'x', LONG)).rejects.toThrow(/non-empty/);
  await expect(store.acquire('k', '', LONG)).rejects.toThrow(LockConfigError);
  await expect(store.renew('k', 'x', 0)).rejects.toThrow(/Expected "ttl"/);
});
