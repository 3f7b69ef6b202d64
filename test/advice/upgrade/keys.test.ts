// Follows the steps for keys in "From 0.4.3" of upgrading.md, while an instance of 0.4.3 is running.
import type * as nestlock from 'nestlock';
import type { DataSource } from 'typeorm';
import { load } from '../../compat/load';
import { present, releaseNamed, type Version } from '../../compat/versions';
import { boot, closeLater } from '../../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../../support/processes/backend-choice';
import { startPostgres } from '../../support/servers/postgres';
import { openDataSource } from '../data-source';
import { Counter, dailyFromNow, expectNoLostUpdate, stacked, usePrefix, useServer } from '../support';

type Library = typeof nestlock;

const OLD = releaseNamed('0.4.3');

const postgres = useServer(startPostgres);
const prefix = usePrefix();

async function optionsOf(version: Version, strategy: 'lease' | 'transaction' = 'lease') {
  const { postgresBackend } = await load(version, 'nestlock/postgres');
  const backend = postgresBackend({ url: postgres().url, strategy, ...LONG_TIMEOUT_OPTIONS });
  return { backend, prefix: prefix(), ttl: '10m', waitTimeout: '5m', shutdownTimeout: 0 } as const;
}

/** Boots an instance of a version with one method, which has these decorators. */
async function deploy(version: Version, decoratorsOf: (library: Library) => unknown[], work: () => Promise<void>) {
  const library = await load(version, 'nestlock');
  class Service {
    @stacked(...decoratorsOf(library))
    async run() {
      await work();
    }
  }

  const app = await boot({ imports: [library.LockModule.forRoot(await optionsOf(version))], providers: [Service] });
  return { run: () => app.get(Service).run(), stop: () => app.close() };
}

describe("a job that had its data's key", () => {
  let daily: MethodDecorator;
  let counter: Counter;
  let work: jest.Mock<Promise<void>, []>;

  beforeEach(() => {
    daily = dailyFromNow();
    counter = new Counter();
    work = jest.fn(() => counter.increment());
  });

  const before = ({ OncePerTick }: Library) => [daily, OncePerTick('index')];
  const after = ({ OncePerTick, DistributedLock }: Library) => [
    daily,
    OncePerTick('rebuild'),
    DistributedLock('index'),
  ];

  it('runs a tick once if only the version changes', async () => {
    const old = await deploy(OLD, before, work);
    const upgraded = await deploy(present, before, work);

    await Promise.all([old.run(), upgraded.run()]);

    expect(work).toHaveBeenCalledTimes(1);
  });

  it('runs a tick twice, without an overlap, if both keys are deployed at that tick', async () => {
    const old = await deploy(OLD, before, work);
    const upgraded = await deploy(present, after, work);

    await Promise.all([old.run(), upgraded.run()]);

    expect(counter.value).toBe(2);
  });

  it('runs a tick once if the old instances have stopped before that tick', async () => {
    const old = await deploy(OLD, before, work);
    const upgraded = [await deploy(present, after, work), await deploy(present, after, work)];
    await old.stop();

    await Promise.all(upgraded.map((instance) => instance.run()));

    expect(work).toHaveBeenCalledTimes(1);
  });
});

it('a method with "once" that gets its data\'s lock repeats no work', async () => {
  const counter = new Counter();
  const work = jest.fn(() => counter.increment());
  const once = { once: '7d' } as const;
  const original = await deploy(OLD, ({ DistributedLock }) => [DistributedLock('order:7', once)], work);
  await original.run(); // leaves a record under the data's key

  const old = await deploy(OLD, ({ DistributedLock }) => [DistributedLock('ship:7', once)], work);
  const withDataLock = (operation: string) =>
    deploy(
      present,
      ({ DistributedLock }) => [DistributedLock(`${operation}:7`, once), DistributedLock('order:7')],
      work,
    );
  const shipping = await withDataLock('ship');
  const billing = await withDataLock('bill');
  const reminding = await withDataLock('remind');

  await Promise.all([old.run(), shipping.run()]);
  expect(work).toHaveBeenCalledTimes(2);

  await old.stop();
  await Promise.all([shipping.run(), billing.run(), reminding.run()]);
  expect(work).toHaveBeenCalledTimes(4);
  expect(counter.value).toBe(4);
});

describe('locks in transactions', () => {
  let source: DataSource;

  beforeEach(async () => {
    source = await openDataSource(postgres().url);
  });

  async function open(version: Version, strategy: 'lease' | 'transaction'): Promise<nestlock.LockService> {
    const { LockService } = await load(version, 'nestlock');
    const locks = closeLater(new LockService(await optionsOf(version, strategy)));
    await locks.open();
    return locks;
  }

  const inTransaction = (ledger: nestlock.LockService, keys: string | string[]) => (work: () => Promise<void>) =>
    source.transaction(async (tx) => {
      await ledger.acquireWithin(tx, keys);
      await work();
    });

  it('one call with all keys excludes an old instance that locks either key', async () => {
    const old = await open(OLD, 'transaction');
    const transfer = inTransaction(await open(present, 'transaction'), ['to', 'from']);

    await expectNoLostUpdate(inTransaction(old, 'from'), transfer);
    await expectNoLostUpdate(inTransaction(old, 'to'), transfer);
  });

  it('a key that old instances lock with two strategies moves to one of them', async () => {
    const oldLeases = await open(OLD, 'lease');
    const oldLedger = await open(OLD, 'transaction');
    const leases = await open(present, 'lease');
    const withNewLock = inTransaction(await open(present, 'transaction'), 'stock');
    const withBoth = (work: () => Promise<void>) => leases.run('stock', () => withNewLock(work));

    await expectNoLostUpdate((work) => oldLeases.run('stock', work), withBoth);
    await expectNoLostUpdate(inTransaction(oldLedger, 'stock'), withBoth);
    await expectNoLostUpdate(withBoth, withNewLock);
  });
});
