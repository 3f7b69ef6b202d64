import { type DynamicModule, Module } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestlock';
import type { SqlStrategy } from 'nestlock/postgres';
import { createBackend } from './backends';
import { CartModule } from './cart/cart.module';
import type * as database from './database';
import { isDatabase } from './database/urls';
import { EventsModule } from './events/events.module';
import { LedgerTicketService } from './events/ledger-ticket.service';
import { TicketService } from './events/ticket.service';
import { InventoryModule } from './inventory-client/inventory.module';
import { InvoicesModule } from './invoices/invoices.module';
import { ReportsModule } from './reports/reports.module';
import type { Settings } from './settings';
import { InventoryStock } from './stock/inventory.stock';
import { StockModule } from './stock/stock.module';
import { keepsLedger } from './strategies';
import { UnlockedModule } from './unlocked/unlocked.module';

/** Not before it is needed: a process that also loads TypeORM takes a third longer to start. */
function loadDatabase(): typeof database {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- `import()` would make the whole module asynchronous
  return require('./database') as typeof database;
}

@Module({})
export class AppModule {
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
    // The long timeouts serve waiting buyers, even during a shutdown.
    const common = { waitTimeout, shutdownTimeout: '30s', reentry: 'explicit', prefix } as const;
    const backend = (strategy?: SqlStrategy) => createBackend(lockBackend, { url, ttl, strategy });
    const hasLedger = keepsLedger(lockStrategy);
    const database = isDatabase(lockBackend) ? loadDatabase() : undefined;
    return {
      module: AppModule,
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
        StockModule.forRoot(database && hasLedger ? database.LedgerStock : InventoryStock),
        CartModule,
        ...(locking
          ? [EventsModule.forRoot(hasLedger ? LedgerTicketService : TicketService), InvoicesModule, ReportsModule]
          : [UnlockedModule]),
      ],
    };
  }
}
