import { Cache, CacheModule } from '@nestjs/cache-manager';
import { LockModule, type LockModuleOptions, LockService, LockTimeoutError, LockUnavailableError } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { boot, closeLater } from '../nest/support';
import { startProxy } from '../support/servers/proxy';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { blockWith, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

const GUIDE = 'docs/guide/recipes.md';
const { blocks } = readPage(GUIDE);

let redis: RedisServer;
beforeAll(async () => {
  redis = await startRedis();
});
afterAll(() => redis?.stop());

/** Creates a `LockModule` with its own backend, as if each application were a separate process. */
const locked = (options: Partial<LockModuleOptions> = {}) =>
  LockModule.forRoot({ backend: redisBackend({ url: redis.url, commandTimeout: '20s' }), ...options });

describe('continuing without the lock', () => {
  const load = async () => (await run(blocks.find(({ text }) => text.includes('preferLock'))!))['preferLock'];

  it('runs the work once, under the lock or in an outage, and never beside a holder', async () => {
    const [preferLock, proxy] = [await load(), closeLater(await startProxy(redis))];
    const warn = jest.spyOn(console, 'warn').mockReturnValue(undefined);
    const backend = redisBackend({ url: proxy.url, commandTimeout: '5s' });
    const locks = closeLater(new LockService({ backend, waitTimeout: 0 }));
    const work = jest.fn(async () => locks.current() !== undefined);
    expect(await preferLock(locks, 'cache', work)).toBe(true);
    const held = await locks.acquire('cache');
    await expect(preferLock(locks, 'cache', work)).rejects.toThrow(LockTimeoutError);
    await held.release();
    proxy.cut();
    expect(await preferLock(locks, 'cache', work)).toBe(false);
    expect([work.mock.calls.length, warn.mock.calls.length]).toEqual([2, 1]);
    warn.mockRestore();
  });

  it('does not repeat work that has thrown LockUnavailableError itself', async () => {
    const locks = (await boot({ imports: [locked()] })).get(LockService);
    const work = jest.fn().mockRejectedValue(new LockUnavailableError('of another lock'));
    await expect((await load())(locks, 'nested', work)).rejects.toThrow('of another lock');
    expect(work).toHaveBeenCalledTimes(1);
  });
});

describe('cache stampede', () => {
  const CALLERS = 20;

  /** Requests one report on two instances that share a cache. `beforeRead` runs before each read that holds a lock. */
  async function stampede(beforeBuild: () => Promise<void>, beforeRead = async (): Promise<void> => undefined) {
    const { ReportService } = await run(blockWith(GUIDE, 'class ReportService '));
    const { build } = ReportService.prototype as { build(id: string): Promise<string> };
    Object.assign(ReportService.prototype as object, {
      async build(id: string) {
        await beforeBuild();
        return build.call(this, id);
      },
    });
    const cache = (await boot({ imports: [CacheModule.register()] })).get(Cache);
    const start = async () => {
      const locks = (await boot({ imports: [locked({ waitTimeout: '1m' })] })).get(LockService);
      const get = async (key: string) => {
        if (locks.current()) await beforeRead();
        return cache.get(key);
      };
      return new ReportService({ get, set: cache.set.bind(cache) }, locks);
    };
    const services = [await start(), await start()];
    return Promise.allSettled(Array.from({ length: CALLERS }, (_, i) => services[i % 2].report('7') as unknown));
  }

  it('one caller builds the value, and the waiters read it together', async () => {
    const run = jest.spyOn(LockService.prototype, 'run');
    let [builds, readers] = [0, 0];
    const waiters = () => run.mock.calls.filter(([, , options]) => options?.mode === 'shared').length;
    const outcomes = await stampede(
      async () => {
        builds++;
        await until('all other callers to wait', () => waiters() === CALLERS - 1);
      },
      async () => {
        if (builds === 0) return; // the builder's own check
        readers++;
        await until('all waiters to read at once', () => readers === CALLERS - 1);
      },
    ).finally(() => run.mockRestore());
    expect(outcomes).toEqual(Array(CALLERS).fill({ status: 'fulfilled', value: 'report 7' }));
    expect(builds).toBe(1);
  });

  it('if the builder fails, one waiter builds the value', async () => {
    let builds = 0;
    const outcomes = await stampede(async () => {
      if (++builds === 1) throw new Error('The database is down');
    });
    expect(outcomes.filter((each) => each.status === 'fulfilled' && each.value === 'report 7')).toHaveLength(
      CALLERS - 1,
    );
    expect(builds).toBe(2);
  });
});

expectAllToHaveRun('recipes');
