// Loads the parts of the shop from the code blocks of the guides. Each call returns new classes, as in a new process.
import type { Type } from '@nestjs/common';
import { type Block, example } from '../pages';
import { run } from '../run';
import { loadShop } from '../shop';

/** The test's code inside the methods that the guides leave empty. */
export interface Work {
  /** Runs at the end of each sale, before the commit. */
  afterSale(): unknown;
  runJob(key: string): unknown;
  fulfil(operation: 'ship' | 'bill', orderId: string): unknown;
}

/** Runs a block whose replacements call `work`. */
function runWith(work: Work, block: Block, replace: Record<string, string>) {
  const text = `import { work } from 'work';\n${block.text}`;
  return run({ ...block, text }, { replace, modules: { work: { work } } });
}

/** Loads the files that the root module of typeorm.md imports, with the checkout that uses `acquireWithin`. */
export function loadCheckout(work: Work) {
  return loadShop(example('typeorm', 'acquireWithin(manager'), () => work.afterSale());
}

/**
 * Loads the first job of cron.md under another key, with the checklist's `maxHold`. It fires every five seconds. Ticks
 * arrive however busy the machine is, so a shorter interval would build a backlog of requests on a slow machine.
 */
export async function loadJob(work: Work, key: string): Promise<Type> {
  const { ReportJob } = await runWith(work, example('cron', 'ReportJob'), {
    '0 3 * * *': '*/5 * * * * *',
    "'nightly-report'": `'${key}', { maxHold: '10m' }`,
    'async send() {}': `async send() { await work.runJob('${key}'); }`,
  });
  return ReportJob as Type;
}

/** Loads the job of dynamic-jobs.md, which has a `period`. Its timers do not fire during a test. */
export async function loadSyncJob(): Promise<Type> {
  const { SyncJob } = await run(example('dynamic-jobs', 'SyncJob'), { replace: { '0 * * * *': '0 0 29 2 *' } });
  return SyncJob as Type;
}

export async function loadHealthController(): Promise<Type> {
  const { HealthController } = await run(example('health', 'HealthController'));
  return HealthController as Type;
}

/** Loads the consumer of messages.md. For billing, it replaces the verb, as a reader who copies the block would. */
export async function loadConsumer(work: Work, operation: 'ship' | 'bill') {
  const { OrdersConsumer, ShippingService } = await runWith(work, example('messages', 'OrdersConsumer'), {
    'async send(id: string) {}': "async send(id: string) { await work.fulfil('ship', id); }",
    ship: operation,
  });
  return { consumer: OrdersConsumer as Type, service: ShippingService as Type };
}

/** Loads the service of once.md, which both ships and bills. */
export async function loadFulfilment(work: Work): Promise<Type> {
  const { FulfilmentService } = await runWith(work, example('once', 'FulfilmentService'), {
    'ship(id: string) {}': "ship(id: string) { await work.fulfil('ship', id); }",
    'bill(id: string) {}': "bill(id: string) { await work.fulfil('bill', id); }",
  });
  return FulfilmentService as Type;
}
