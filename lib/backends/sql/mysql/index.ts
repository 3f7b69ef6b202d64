export type { TypeOrmDataSource } from '../database/data-source';
export { managerOf } from '../transaction/manager-of';
export type { SqlStrategy } from '../database/options';
export type { ColumnValues, VersionedUpdate } from '../within/update-versioned';
export type {
  MysqlCallbackPool,
  MysqlConnectionOfPool,
  MysqlPool,
  MysqlPromiseConnectionOfPool,
  MysqlPromisePool,
} from './client';
export { mysqlBackend } from './mysql.backend';
export type { MysqlBackendOptions } from './mysql.backend';
export { mysqlTable } from './table';
export { transactionOf } from './transaction-of';
export { updateVersioned } from './update-versioned';
