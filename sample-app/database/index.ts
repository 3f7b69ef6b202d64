// What needs TypeORM. The app loads it only if its locks are in a database.
export { AccountsModule } from '../accounts/accounts.module';
export { LedgerStock } from '../stock/ledger.stock';
export { VouchersModule } from '../vouchers/vouchers.module';
export { DatabaseModule } from './database.module';
