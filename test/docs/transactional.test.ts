// Runs the checkout of transactional.md on two instances.
import type { Type } from '@nestjs/common';
import { boot, log } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { openAccounts } from './accounts';
import { clsModule } from './cls-module';
import { load, locked, postgres, service, toClose } from './examples';
import { type Block, codeWith, example } from './pages';
import { expectAllToHaveRun, run } from './run';

type Replacements = Record<string, string>;

interface Server {
  readonly url: string;
  query(sql: string): Promise<object[]>;
}

const PAGE = 'docs/guide/transactional.md';
const EMIT = "this.events.emit('product.sold', { customerId });";

const DECORATOR_ORDERS: [string, Replacements][] = [
  ['above', {}],
  ['below', { '@Transactional()': '', '@DistributedLock(': '@Transactional() @DistributedLock(' }],
];

/** Returns the changes that the page gives for a cart. */
function cartChanges(): Replacements {
  return {
    "'product:{productId}'": codeWith(PAGE, 'ids.map'),
    'productId: number) {': 'ids: number[]) { for (const productId of ids) {',
    'this.events.emit(': '} this.events.emit(',
  };
}

/** Loads a new copy of the library, whose decorator uses the `TransactionHost` that the process has created last. */
function copyOfTransactional(): unknown {
  for (const name of ['@nestjs/common', '@nestjs/core', 'nestjs-cls']) jest.setMock(name, jest.requireActual(name));

  let copy: unknown;
  jest.isolateModules(() => {
    copy = jest.requireActual('@nestjs-cls/transactional');
  });
  return copy;
}

/** Returns the changes that the page gives for a repeated request. */
function onceChanges(): Replacements {
  const lock = codeWith(PAGE, '{requestId}');
  return {
    'async checkout(customerId: number, productId: number': `${lock} async checkout(customerId: number, productId: number, requestId: string`,
  };
}

let mariaDb: Awaited<ReturnType<typeof startMariaDb>>;

beforeAll(async () => {
  mariaDb = await startMariaDb();
});
afterAll(() => mariaDb?.stop());

describe.each([
  { type: 'postgres', server: (): Server => postgres },
  { type: 'mysql', server: (): Server => mariaDb },
])('the checkout in $type', ({ type, server }) => {
  beforeEach(() => server().query('DROP TABLE IF EXISTS product, customer'));

  const inDatabase = (block: Block): Block => ({ ...block, text: block.text.replaceAll('postgres', type) });
  const stock = () => server().query('SELECT stock FROM product ORDER BY id');
  const points = () => server().query('SELECT points FROM customer');

  /** Boots the page's application, with long timeouts for busy machines. */
  async function startInstance(replace: Replacements) {
    const entities = await run(example('transactional', 'src/entities.ts'));
    const modules = { './entities.js': entities, '@nestjs-cls/transactional': copyOfTransactional() };
    const checkout = await run(example('transactional', 'src/checkout.service.ts'), { modules, replace });
    const { AppModule } = await run(inDatabase(example('transactional', 'src/app.module.ts')), {
      modules: { ...modules, './checkout.service.js': checkout },
      replace: {
        'process.env.DATABASE_URL': `'${server().url}'`,
        'backend:': "ttl: '3m', waitTimeout: '3m', shutdownTimeout: '3m', backend:",
        '({ pool': "({ commandTimeout: '1m', pool",
      },
    });

    const app = await boot(AppModule);
    return { app, shop: app.get(checkout['CheckoutService'] as Type) };
  }

  /** Starts two instances, with one customer, and with 12 items of each of two products. */
  async function startShop(replace: Replacements = {}) {
    const first = await startInstance(replace);
    const second = await startInstance(replace);
    await server().query('INSERT INTO product (id, stock) VALUES (1, 12), (2, 12)');
    await server().query('INSERT INTO customer (id, points) VALUES (7, 0)');

    /** Sends concurrent orders, as the arguments after the customer, to both instances, and returns the messages of the errors. */
    async function buy(orders: readonly unknown[][]): Promise<string[]> {
      const calls = orders.map((order, i) => [first, second][i % 2]!.shop.checkout(7, ...order));
      const results = await Promise.allSettled(calls);

      await Promise.all([first.app.close(), second.app.close()]); // waits for the listeners
      return results.flatMap((result) => (result.status === 'rejected' ? [result.reason.message] : []));
    }
    return buy;
  }

  /** Twenty orders for each product. Both instances get both products. */
  const ORDERS = Array.from({ length: 40 }, (_, i) => [i < 20 ? 1 : 2]);

  it.each(DECORATOR_ORDERS)('loses no sale and no points with the locks %s @Transactional()', async (_, replace) => {
    const buy = await startShop(replace);

    const errors = await buy(ORDERS);

    expect(errors).toEqual(Array(16).fill('Sold out'));
    expect(await stock()).toEqual([{ stock: 0 }, { stock: 0 }]);
    expect(await points()).toEqual([{ points: 240 }]);
    expect(log.errors).toEqual([]);
  });

  it('locks the products of carts in opposite orders without a deadlock', async () => {
    const buy = await startShop(cartChanges());
    const carts = Array.from({ length: 16 }, (_, i) => [i % 2 === 0 ? [1, 2] : [2, 1]]);

    const errors = await buy(carts);

    expect(errors).toEqual(Array(4).fill('Sold out'));
    expect(await stock()).toEqual([{ stock: 0 }, { stock: 0 }]);
  });

  it('sells once for each request id', async () => {
    const buy = await startShop(onceChanges());
    const orders = Array.from({ length: 20 }, (_, i) => [1, `request-${i % 5}`]);

    const errors = await buy(orders);

    expect(errors).toEqual([]);
    expect(await stock()).toEqual([{ stock: 7 }, { stock: 12 }]);
    expect(await points()).toEqual([{ points: 50 }]);
  });

  it('sells on the retry of a request that has rolled back', async () => {
    const failFirst = {
      [EMIT]: `if (!this.hasFailed) { this.hasFailed = true; throw new Error('Declined'); } ${EMIT}`,
    };
    const buy = await startShop({ ...onceChanges(), ...failFirst });

    const errors = await buy(Array(6).fill([1, 'retried']));

    expect(new Set(errors)).toEqual(new Set(['Declined']));
    expect(await stock()).toEqual([{ stock: 11 }, { stock: 12 }]);
  });

  it('gives no points if the checkout rolls back after its event', async () => {
    const buy = await startShop({ [EMIT]: `${EMIT} throw new Error('Declined');` });

    const errors = await buy([[1], [2]]);

    expect(errors).toEqual(['Declined', 'Declined']);
    expect(await stock()).toEqual([{ stock: 12 }, { stock: 12 }]);
    expect(await points()).toEqual([{ points: 0 }]);
  });
});

it.each(DECORATOR_ORDERS)('a lease %s @Transactional() is held at the commit', async (_, replace) => {
  const dataSource = await openAccounts('postgres', postgres.url);
  toClose.push(() => dataSource.destroy());
  const { OrderService } = await load(example('transactional', 'class OrderService'), replace);
  const app = await boot({ imports: [clsModule(dataSource), locked()], providers: [OrderService] });
  const other = service();
  const holders: number[] = [];
  const afterTransactionCommit = async () => void holders.push((await other.inspect('order:7')).holders.length);
  dataSource.subscribers.push({ afterTransactionCommit });

  await app.get<any>(OrderService).cancel('7');

  expect(holders).toEqual([1]);
});

expectAllToHaveRun('transactional');
