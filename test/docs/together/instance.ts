// Starts instances of a shop that follows the guides together. Importing this file starts PostgreSQL.
import { type DynamicModule, type INestApplication, Logger } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { RmqContext } from '@nestjs/microservices';
import { closeLater, log } from '../../nest/support';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { run } from '../run';
import { loadAppModule, type ShopOptions } from './app-module';
import { example } from '../pages';

export let postgres: PostgresServer;

beforeAll(async () => {
  Logger.overrideLogger(log); // TypeOrmModule logs before the application exists
  postgres = await startPostgres();
});
beforeEach(() => postgres.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public'));
afterAll(() => postgres?.stop());

export interface Instance {
  readonly app: INestApplication;
  /** Sends a request, and resolves with the status of the response. Rejects after 90 s. */
  request(method: 'GET' | 'POST', path: string): Promise<number>;
  /** Calls the checkout service without a request. */
  checkout(productId: string): Promise<unknown>;
  /** Delivers `order.paid` to both consumers, and resolves with their replies to the broker. */
  deliver(orderId: string): Promise<string[]>;
}

/** Runs the `main.ts` of migrations.md, and returns the application when it listens. */
async function runMain(AppModule: DynamicModule): Promise<INestApplication> {
  let app!: INestApplication;
  const create = async (module: DynamicModule): Promise<INestApplication> => {
    app = await NestFactory.create(module, { logger: log, abortOnError: false });
    return closeLater(app);
  };
  await run(example('migrations', 'src/main.ts'), {
    modules: { '@nestjs/core': { NestFactory: { create } }, './app.module.js': { AppModule } },
    replace: { 'process.env.PORT ?? 3000': "0, '127.0.0.1'", 'void bootstrap()': 'await bootstrap()' },
  });
  return app;
}

export async function startInstance(options: Partial<ShopOptions> = {}): Promise<Instance> {
  const { AppModule, CheckoutService, consumers } = await loadAppModule({ url: postgres.url, ...options });
  const app = await runMain(AppModule);
  const url = await app.getUrl();
  return {
    app,
    async request(method, path) {
      const headers = { connection: 'close' }; // a keep-alive connection would delay the shutdown
      const response = await fetch(url + path, { method, headers, signal: AbortSignal.timeout(90_000) });
      await response.arrayBuffer();
      return response.status;
    },
    checkout: (productId) => app.get(CheckoutService).checkout(productId),
    async deliver(orderId) {
      const replies: string[] = [];
      const channel = { ack: () => replies.push('ack'), nack: () => replies.push('nack') };
      const context = new RmqContext([{}, channel, 'order.paid']);
      await Promise.all(consumers.map((consumer) => app.get(consumer).onPaid(orderId, context)));
      return replies;
    },
  };
}

export const startTwoInstances = (options: Partial<ShopOptions> = {}): Promise<[Instance, Instance]> =>
  Promise.all([startInstance(options), startInstance(options)]);
