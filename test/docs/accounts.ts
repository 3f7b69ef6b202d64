// The table of accounts that the SQL examples of the guides change.
import type { Type } from '@nestjs/common';
import { DataSource } from 'typeorm';
import { Account } from '../../sample-app/payments/account.entity';

export { Account };

/** Connects to the database, and sets the balance of account 7 to 100. `others` are further entities. */
export async function openAccounts(type: 'postgres' | 'mysql', url: string, ...others: Type[]): Promise<DataSource> {
  const dataSource = await new DataSource({
    type,
    url,
    entities: [Account, ...others],
    synchronize: true,
  }).initialize();
  await dataSource.manager.save(Account, { id: '7', balance: 100 });
  return dataSource;
}

/** Returns the balance of account 7. */
export async function balanceOf(dataSource: DataSource): Promise<number> {
  const { balance } = await dataSource.manager.findOneByOrFail(Account, { id: '7' });
  return balance;
}

/** Opens connections of the pool in advance, so that the same number of concurrent calls really overlap. PostgreSQL only. */
export async function openConnections(dataSource: DataSource, count: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, () => dataSource.query('SELECT pg_sleep(0.1)')));
}
