import { LockService } from 'nestlock';
import { gate, log } from '../../nest/support';
import { until } from '../../support/servers/until';
import { type Instance, postgres, startInstance, startTwoInstances } from './instance';

/** Ten jobs, so that one of the two instances runs at least five. */
const JOBS = Array.from({ length: 10 }, (_, i) => `report-${i}`);
const ORDERS = Array.from({ length: 20 }, (_, i) => String(100 + i));

it('checkouts and readiness checks succeed during ten long jobs, and each tick runs on one instance', async () => {
  const finish = gate();
  const runs: { key: string; tick: number | undefined }[] = [];
  const start = (): Promise<Instance> => {
    const runJob = async (key: string): Promise<void> => {
      const { app } = await started;
      runs.push({ key, tick: app.get(LockService).currentTick()?.scheduledAt });
      await finish.passed;
    };
    const started = startInstance({ jobs: JOBS, work: { runJob } });
    return started;
  };
  const instances = await Promise.all([start(), start()]);

  try {
    await until('all jobs are running', () => runs.length >= JOBS.length);
    const readiness = instances.map(({ request }) => request('GET', '/health/ready'));
    const buyers = [...instances, ...instances, ...instances];
    const checkouts = await Promise.all(buyers.map(({ request }) => request('POST', '/checkout/tea')));

    expect(await Promise.all(readiness)).toEqual([200, 200]);
    expect(checkouts.sort()).toEqual([201, 201, 201, 409, 409, 409]);
    expect(await postgres.query('SELECT stock FROM product')).toEqual([{ stock: 0 }]);
    expect(runs.map(({ key }) => key).sort()).toEqual(JOBS);
  } finally {
    finish.open();
  }

  await until('two more ticks of each job', () =>
    JOBS.every((job) => runs.filter(({ key }) => key === job).length >= 3),
  );
  const ticks = runs.map(({ key, tick }) => `${key} at ${new Date(tick!).toISOString()}`);
  expect(ticks).toEqual([...new Set(ticks)]);
  expect(log.errors).toEqual([]);
});

it.each(['messages', 'once'] as const)(
  'with the services of %s.md, each order is shipped once and billed once, however often it is delivered',
  async (fulfilment) => {
    const done = { ship: [] as string[], bill: [] as string[] };
    const fulfil = (operation: 'ship' | 'bill', orderId: string) => done[operation].push(orderId);
    const [first, second] = await startTwoInstances({ fulfilment, work: { fulfil } });
    const [early, late] = [ORDERS.slice(0, 10), ORDERS.slice(10)];

    // The broker repeats the early orders during their first delivery, and the late orders afterwards.
    const firstRound = await Promise.all([...ORDERS.map(first.deliver), ...early.map(second.deliver)]);
    const secondRound = await Promise.all(late.map(second.deliver));

    expect(done.ship.sort()).toEqual(ORDERS);
    expect(done.bill.sort()).toEqual(ORDERS);
    expect([...firstRound, ...secondRound]).toEqual(Array(2 * ORDERS.length).fill(['ack', 'ack']));
  },
);
