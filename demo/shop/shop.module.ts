import { type DynamicModule, Module } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestlock';
import type { SqlStrategy } from 'nestlock/postgres';
import { createBackend } from './backends';
import { CartModule } from '../../sample-app/src/cart/cart.module';
import type * as database from './database';
import { isDatabase } from './database/urls';
import { EventsModule } from '../../sample-app/src/events/events.module';
import { LedgerEventsModule } from './ledger/ledger-events.module';
import { InventoryModule } from './inventory-client/inventory.module';
import { InvoicesModule } from './invoices/invoices.module';
import { RecordedReportsModule } from './reports/recorded-reports.module';
import type { Settings } from './settings';
import { InventoryStockRepository } from './inventory-client/inventory-stock.repository';
import { RepositoriesModule } from './repositories.module';
import { keepsLedger } from './strategies';
import { UnlockedModule } from './unlocked/unlocked.module';

/** Loads the database modules on demand, because TypeORM adds a third to the startup time of a process. */
function loadDatabase(): typeof database {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- `import()` would make the whole module asynchronous
  return require('./database') as typeof database;
}

/** Composes the demo's shop from the sample app's modules and the demo's own modules, according to the settings. */
@Module({})
export class ShopModule {
  static forRoot(settings: Settings & { readonly inventoryUrl: string }): DynamicModule {
    const {
      lockBackend,
      lockUrl: url,
      lockTtl: ttl,
      lockWaitTimeout: waitTimeout,
      lockPrefix: prefix,
      lockStrategy,
      inventoryUrl,
      locking,
      pod,
    } = settings;
    // The long timeouts let waiting buyers complete their purchases, even during a shutdown.
    const common = { waitTimeout, shutdownTimeout: '30s', prefix } as const;
    const backend = (strategy?: SqlStrategy) => createBackend(lockBackend, { url, ttl, strategy });
    const hasLedger = keepsLedger(lockStrategy);
    const database = isDatabase(lockBackend) ? loadDatabase() : undefined;
    return {
      module: ShopModule,
      imports: [
        ...(database && isDatabase(lockBackend)
          ? [
              database.DatabaseModule.forRoot(lockBackend, url),
              LockModule.forRoot({ instance: 'accounts', backend: backend('transaction'), ...common }),
              database.AccountsModule,
              database.VouchersModule,
            ]
          : []),
        LockModule.forRoot({ backend: backend(), ttl, ...common }),
        ...(hasLedger ? [LockModule.forRoot({ instance: 'ledger', backend: backend(lockStrategy), ...common })] : []),
        ScheduleModule.forRoot(),
        InventoryModule.forRoot(inventoryUrl, pod),
        RepositoriesModule.forRoot(database && hasLedger ? database.LedgerStockRepository : InventoryStockRepository),
        CartModule,
        ...(locking
          ? [hasLedger ? LedgerEventsModule : EventsModule, InvoicesModule, RecordedReportsModule]
          : [UnlockedModule]),
      ],
    };
  }
}
