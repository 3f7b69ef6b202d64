// Extends the root module of typeorm.md with the other guides' classes, and with the settings of docs/production.md.
import type { DynamicModule, Provider, Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { TerminusModule } from '@nestjs/terminus';
import type { LockModuleOptions } from 'nestlock';
import type { QueryRunner } from 'typeorm';
import { example } from '../pages';
import { run } from '../run';
import {
  loadCheckout,
  loadConsumer,
  loadFulfilment,
  loadHealthController,
  loadJob,
  loadSyncJob,
  type Work,
} from './examples';
import { shopController } from './routes';

export interface ShopOptions {
  /** The database's URL. */
  readonly url: string;
  readonly work?: Partial<Work>;
  /** Runs in the first migration. */
  readonly whileMigrating?: () => unknown;
  /** The keys of the cron jobs. */
  readonly jobs?: readonly string[];
  /** The guide whose services ship and bill the orders. */
  readonly fulfilment?: 'messages' | 'once';
  readonly globalInterceptor?: boolean;
  readonly commandTimeout?: string;
}

interface Shop {
  readonly AppModule: DynamicModule;
  readonly CheckoutService: Type;
  readonly consumers: readonly Type[];
}

const NO_WORK: Work = { afterSale() {}, runJob() {}, fulfil() {} };

/** The settings of both lock modules. The timeouts suit a busy machine, but still end a test whose locks are stuck. */
const CHECKLIST: Partial<LockModuleOptions> = {
  prefix: 'shop:',
  ttl: '3m',
  waitTimeout: '1m',
  shutdownTimeout: '1m',
};

/** Returns a migration that fails if it runs twice, and the index migration of migrations.md. */
async function loadMigrations({ whileMigrating }: ShopOptions): Promise<unknown[]> {
  class CreateShop1700000000000 {
    async up(runner: QueryRunner): Promise<void> {
      await runner.query('CREATE TABLE product (id text PRIMARY KEY, stock int NOT NULL)');
      await runner.query('CREATE TABLE purchase (id serial PRIMARY KEY, "productId" text NOT NULL)');
      await runner.query("INSERT INTO product VALUES ('tea', 3)");
      await whileMigrating?.();
    }
  }
  const index = await run(example('migrations', 'CREATE INDEX CONCURRENTLY'));
  return [CreateShop1700000000000, ...Object.values(index)];
}

/** Loads the two consumers of the event `order.paid`, and their services. */
async function loadConsumers(work: Work, { fulfilment = 'messages' }: ShopOptions) {
  const both = [await loadConsumer(work, 'ship'), await loadConsumer(work, 'bill')];
  const consumers = both.map(({ consumer }) => consumer);
  const services = both.map(({ service }) => service);
  if (fulfilment === 'messages') return { consumers, providers: services };

  const FulfilmentService = await loadFulfilment(work);
  const aliases = services.map((provide): Provider => ({ provide, useExisting: FulfilmentService }));
  return { consumers, providers: [FulfilmentService, ...aliases] };
}

export async function loadAppModule(options: ShopOptions): Promise<Shop> {
  const { url, jobs = [], globalInterceptor = true, commandTimeout = '30s' } = options;
  const work = { ...NO_WORK, ...options.work };

  const checkout = await loadCheckout(work);
  const settings = { migrations: await loadMigrations(options), locks: { ...CHECKLIST, globalInterceptor } };
  const { AppModule } = await run(example('typeorm', "instance: 'ledger',"), {
    modules: { ...checkout, settings },
    replace: {
      'process.env.DATABASE_URL': `'${url}'`,
      'synchronize: true': "migrations: require('settings').migrations, migrationsTransactionMode: 'each'",
      '({ backend:': "({ ...require('settings').locks, backend:",
      '({ pool': `({ commandTimeout: '${commandTimeout}', pool`,
    },
  });

  const { consumers, providers } = await loadConsumers(work, options);
  const SyncJob = await loadSyncJob();
  const cronJobs = await Promise.all(jobs.map((key) => loadJob(work, key)));
  const CheckoutService = checkout['./checkout.service.js']['CheckoutService'] as Type;
  return {
    AppModule: {
      module: AppModule as Type,
      imports: [ScheduleModule.forRoot(), TerminusModule.forRoot({ logger: false })],
      controllers: [shopController(CheckoutService, SyncJob), await loadHealthController(), ...consumers],
      providers: [SyncJob, ...cronJobs, ...providers],
    },
    CheckoutService,
    consumers,
  };
}
