// Tests "Records of `once` do not move" in sql-data.md.
import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { DistributedLock, LockModule, type LockModuleOptions, OncePerTick } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { evaluate, open, printed, usePrefix } from '../advice/support';
import { boot } from '../nest/support';
import { postgres, redis } from './examples';
import { readPage } from './pages';

type Settings = Pick<LockModuleOptions, 'backend' | 'prefix'>;

const prefix = usePrefix();
let runs: string[];

beforeEach(() => {
  runs = [];
});

@Injectable()
class Shop {
  @DistributedLock('ship:{id}', { once: '7d' })
  async ship(id: number): Promise<void> {
    runs.push(`ship ${id}`);
  }

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @OncePerTick('report')
  async report(): Promise<void> {
    runs.push('report');
  }
}

/** Starts the only instance, lets it work, and stops it. */
async function deploy(settings: Settings, work: (shop: Shop) => Promise<void>): Promise<void> {
  const app = await boot({ imports: [LockModule.forRoot(settings)], providers: [Shop] });
  await work(app.get(Shop));
  await app.close();
}

function inPostgres(table = 'locks'): Settings {
  return { backend: postgresBackend({ url: postgres.url, table, commandTimeout: '1m' }), prefix: prefix() };
}

function inRedis(): Settings {
  return { backend: redisBackend({ url: redis.url, commandTimeout: '1m' }), prefix: prefix() };
}

describe.each([
  { change: 'store', moved: inRedis },
  { change: 'table', moved: () => inPostgres('other_locks') },
  { change: 'prefix', moved: () => ({ ...inPostgres(), prefix: `other:${prefix()}` }) },
])('after a change of the $change', ({ moved }) => {
  it.each([
    { name: 'ship 7', work: (shop: Shop) => shop.ship(7) },
    { name: 'report', work: (shop: Shop) => shop.report() },
  ])('$name runs again, unlike after a restart', async ({ name, work }) => {
    jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
    await deploy(inPostgres(), work);
    await deploy(inPostgres(), work);
    expect(runs).toEqual([name]);

    await deploy(moved(), work);

    expect(runs).toEqual([name, name]);
  });

  it('the printed call prevents the repetition, and other work still runs', async () => {
    await deploy(inPostgres(), (shop) => shop.ship(7));

    const { backend, prefix } = moved();
    const locks = await open(backend, { prefix });
    const call = printed(readPage('docs/guide/sql-data.md').text, /`(locks\.once\(.+?)`/);
    await evaluate(call, { locks, key: 'ship:7' });

    await deploy(moved(), (shop) => shop.ship(7));
    await deploy(moved(), (shop) => shop.ship(8));
    expect(runs).toEqual(['ship 7', 'ship 8']);
  });
});
