// Runs the wallets of sql-data.md and prisma.md on two instances, with the real Drizzle and Prisma.
import { ConflictException, Controller, NotFoundException, Post, type Type } from '@nestjs/common';
import { getLockServiceToken, type LockService } from 'nestlock';
import { useServer } from '../advice/support';
import { boot, closeLater, log, serve } from '../nest/support';
import { installOrms, load } from '../support/orms/install';
import { prisma8Client } from '../support/orms/prisma8';
import { startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { example } from './pages';
import { run } from './run';

interface Wallet {
  deposit(paymentId: string, id: number, amount: number): Promise<void>;
  withdraw(id: number, amount: number): Promise<void>;
  transfer(transferId: string, from: number, to: number, amount: number): Promise<void>;
}

/** The service of one instance, and the providers that it needs. */
interface LoadedWallet {
  readonly WalletService: Type<Wallet>;
  readonly providers: Type[];
}

type Replacements = Record<string, string>;

const server = useServer(startPostgres);

const WITHOUT_LOCK = { 'this.locks.acquireWithin(tx, `account:${id}`)': 'undefined' };

async function loadDrizzle(replace: Replacements): Promise<LoadedWallet> {
  const database = await run(example('sql-data', '// src/database.ts'), {
    replace: { 'process.env.DATABASE_URL': `'${server().url}'` },
  });
  closeLater({ close: () => database['db'].$client.end() });

  const modules = { './database.js': database };
  const { WalletService } = await run(example('sql-data', '// src/wallet.service.ts'), { modules, replace });
  return { WalletService, providers: [] };
}

async function loadPrisma8(replace: Replacements): Promise<LoadedWallet> {
  const db = closeLater(prisma8Client(server().url));
  const { WalletService } = await run(example('prisma', 'tx.orm.public'), { context: { db }, replace });
  return { WalletService, providers: [] };
}

async function loadPrisma7(replace: Replacements): Promise<LoadedWallet> {
  await installOrms();
  const { PrismaClient } = load('.prisma/postgresql');
  const { PrismaPg } = load('@prisma/adapter-pg');

  class PrismaService extends PrismaClient {
    constructor() {
      super({ adapter: new PrismaPg({ connectionString: server().url }) });
    }

    onApplicationShutdown(): Promise<void> {
      return this['$disconnect']();
    }
  }

  const { WalletService } = await run(example('prisma', 'PrismaService'), {
    context: { PrismaService },
    replace: { ...replace, '15_000': '240_000' }, // for busy machines
  });
  return { WalletService, providers: [PrismaService] };
}

/** Loads the page's module. The default `waitTimeout` suits a busy machine. */
async function loadModule({ WalletService, providers }: LoadedWallet, waitTimeout = '3m'): Promise<Type> {
  const { AppModule } = await run(example('sql-data', '// src/app.module.ts'), {
    modules: { './wallet.service.js': { WalletService }, providers },
    replace: {
      'process.env.DATABASE_URL!': `'${server().url}'`,
      '{ url,': "{ url, commandTimeout: '1m',",
      'backend:': `waitTimeout: '${waitTimeout}', backend:`,
      '[WalletService]': "[WalletService, ...require('providers')], exports: [WalletService]",
    },
  });
  return AppModule;
}

async function startInstances(loadWallet: typeof loadDrizzle, replace: Replacements = {}): Promise<[Wallet, Wallet]> {
  async function start(): Promise<Wallet> {
    const wallet = await loadWallet(replace);
    const app = await boot(await loadModule(wallet));
    return app.get(wallet.WalletService);
  }
  return [await start(), await start()];
}

async function balancesIn(table: string): Promise<number[]> {
  const rows = await server().query(`SELECT balance FROM ${table} ORDER BY id`);
  return rows.map((row) => (row as { balance: number }).balance);
}

// A slow write makes concurrent calls overlap.
beforeAll(() =>
  server().query(`
    CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL);
    CREATE TABLE "Account" (id int PRIMARY KEY, balance int NOT NULL, version int NOT NULL DEFAULT 0);
    CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END';
    CREATE TRIGGER pause AFTER UPDATE ON accounts EXECUTE FUNCTION pause();
    CREATE TRIGGER pause AFTER UPDATE ON "Account" EXECUTE FUNCTION pause()`),
);
beforeEach(() =>
  server().query(`
    TRUNCATE accounts, "Account";
    INSERT INTO accounts VALUES (1, 100), (2, 100);
    INSERT INTO "Account" VALUES (1, 100), (2, 100)`),
);

describe.each([
  { orm: 'Drizzle', loadWallet: loadDrizzle, table: 'accounts' },
  { orm: 'Prisma 8', loadWallet: loadPrisma8, table: '"Account"' },
  { orm: 'Prisma 7', loadWallet: loadPrisma7, table: '"Account"' },
])('with $orm', ({ loadWallet, table }) => {
  /** Makes 30 concurrent withdrawals of 7 from account 1. Returns the errors. */
  async function withdrawAtOnce(wallets: [Wallet, Wallet]): Promise<unknown[]> {
    const calls = Array.from({ length: 30 }, (_, i) => wallets[i % 2]!.withdraw(1, 7));
    const results = await Promise.allSettled(calls);
    return results.filter((result) => result.status === 'rejected').map(({ reason }) => reason);
  }

  it('pays out only what the balance allows', async () => {
    const wallets = await startInstances(loadWallet);

    const errors = await withdrawAtOnce(wallets);

    expect(errors).toEqual(Array(16).fill(expect.any(ConflictException)));
    expect(await balancesIn(table)).toEqual([2, 100]);
    expect(log.warnings).toEqual([]);
  });

  it('pays out too much without the lock', async () => {
    const wallets = await startInstances(loadWallet, WITHOUT_LOCK);

    const errors = await withdrawAtOnce(wallets);

    expect(errors.length).toBeLessThan(16);
  });
});

it('a deposit commits once beside its duplicate and a withdrawal', async () => {
  const [first, second] = await startInstances(loadDrizzle);
  const round = (i: number) => [first.deposit(`p${i}`, 1, 5), second.deposit(`p${i}`, 1, 5), second.withdraw(1, 1)];

  await Promise.all(Array.from({ length: 8 }, (_, i) => round(i)).flat());

  expect(await balancesIn('accounts')).toEqual([132, 100]);
});

describe('a transfer', () => {
  it('commits once beside a duplicate, an opposite transfer and a withdrawal', async () => {
    const [first, second] = await startInstances(loadDrizzle);
    const round = (i: number) => [
      first.transfer(`there-${i}`, 1, 2, 5),
      second.transfer(`there-${i}`, 1, 2, 5),
      second.transfer(`back-${i}`, 2, 1, 2),
      first.withdraw(2, 1),
    ];

    await Promise.all(Array.from({ length: 8 }, (_, i) => round(i)).flat());

    expect(await balancesIn('accounts')).toEqual([76, 116]);
  });

  it('is rolled back if the receiver is unknown, and can be retried', async () => {
    const [first, second] = await startInstances(loadDrizzle);

    await expect(first.transfer('retried', 1, 3, 10)).rejects.toThrow(NotFoundException);
    await second.transfer('retried', 1, 2, 10);

    expect(await balancesIn('accounts')).toEqual([90, 110]);
  });

  it('to the same account changes nothing', async () => {
    const [wallet] = await startInstances(loadDrizzle);

    await wallet.transfer('same', 1, 1, 10);

    expect(await balancesIn('accounts')).toEqual([100, 100]);
  });
});

it('a route answers with status 423 after the wait', async () => {
  const wallet = await loadDrizzle({});

  @Controller()
  class WalletController {
    @Post()
    withdraw(): Promise<void> {
      return app.get(wallet.WalletService).withdraw(1, 10);
    }
  }
  const { app, url } = await serve({ imports: [await loadModule(wallet, '100ms')], controllers: [WalletController] });
  const ledger = app.get<LockService>(getLockServiceToken('ledger'));

  const response = await ledger.run('account:1', () => fetch(url, { method: 'POST' }), {
    waitTimeout: '3m',
    ttl: '3m',
  });

  expect(response.status).toBe(423);
  expect(await balancesIn('accounts')).toEqual([100, 100]);
});

it('the pool survives the loss of an idle connection', async () => {
  const warn = jest.spyOn(console, 'warn').mockImplementation(() => {});
  const [wallet] = await startInstances(loadDrizzle);
  await wallet.withdraw(1, 10);

  await server().query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = 'commit'");
  await until('the warning', () => warn.mock.calls.length > 0);
  warn.mockRestore();
  await wallet.withdraw(1, 10);

  expect(await balancesIn('accounts')).toEqual([80, 100]);
});
