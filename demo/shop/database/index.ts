// Exports the modules that depend on TypeORM. The shop loads this file only for a SQL backend.
export { AccountsModule } from '../accounts/accounts.module';
export { LedgerStockRepository } from '../ledger/ledger-stock.repository';
export { VouchersModule } from '../vouchers/vouchers.module';
export { DatabaseModule } from './database.module';
