import { LockService } from 'nestlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { contended, gate, log } from '../../nest/support';
import { until } from '../../support/servers/until';
import { postgres, startInstance, startTwoInstances } from './instance';

it('two instances start without a warning, although one builds an index while the other waits', async () => {
  const otherWaits = contended('shop:migrations');
  // The pause stands for a large table. It lets the other instance's request reach the database.
  const whileMigrating = () => otherWaits.then(() => sleep(500));

  const instances = await startTwoInstances({ whileMigrating });

  const index = await postgres.query("SELECT indisvalid FROM pg_index WHERE indexrelid = 'purchase_product'::regclass");
  const readiness = await Promise.all(instances.map(({ request }) => request('GET', '/health/ready')));
  expect(index).toEqual([{ indisvalid: true }]);
  expect(readiness).toEqual([200, 200]);
  // TypeOrmModule warns only because the test runs both instances in one process.
  expect(log.warnings.filter((text) => !text.startsWith('A data source with the default name'))).toEqual([]);
  expect(log.errors).toEqual([]);
}, 120_000); // a deadlock with the index would last ten minutes

it('a shutdown lets a checkout request commit', async () => {
  const [sold, closing] = [gate(), gate()];
  const afterSale = () => (sold.open(), closing.passed);
  const [stopping, other] = await startTwoInstances({ work: { afterSale } });
  const checkout = stopping.request('POST', '/checkout/tea');
  await sold.passed;

  const closed = stopping.app.close();
  await until('the HTTP server stops listening', () => !stopping.app.getHttpServer().listening);
  closing.open();
  await closed;

  expect(await checkout).toBe(201);
  expect(await other.request('POST', '/checkout/tea')).toBe(201);
  expect(await postgres.query('SELECT stock FROM product')).toEqual([{ stock: 1 }]);
});

it("a shutdown lets a job finish its checkout, and then releases the job's lock", async () => {
  const [running, closing] = [gate(), gate()];
  const runJob = async (): Promise<void> => {
    running.open();
    await closing.passed;
    await stopping.checkout('tea');
  };
  const other = await startInstance();
  const stopping = await startInstance({ jobs: ['subscriptions'], work: { runJob } });
  const close = jest.spyOn(stopping.app.get(LockService), 'close');
  await running.passed;

  const closed = stopping.app.close();
  await until('the shutdown of the leases', () => close.mock.calls.length > 0);
  closing.open();
  await closed;

  expect(log.errors).toEqual([]);
  expect(await postgres.query('SELECT stock FROM product')).toEqual([{ stock: 2 }]);
  // A job keeps its lock until halfway to the next tick. An unreleased lock would outlast `waitTimeout`.
  expect(await other.app.get(LockService).run('subscriptions', () => 'free')).toBe('free');
});
