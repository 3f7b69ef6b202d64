import type { Type } from '@nestjs/common';
import { example } from './pages';
import { run } from './run';

/** Loads the root module of transactions.md, with leases and `'ledger'` on a test server, and long timeouts for busy machines. */
export async function loadLedgerModules(type: 'postgres' | 'mysql', url: string): Promise<Type> {
  const { AppModule } = await run(example('transactions', 'class AppModule'), {
    replace: {
      'nestlock/postgres': `nestlock/${type}`,
      postgresBackend: `${type}Backend`,
      'postgres://user:password@db/app': url,
      '(url)': '({ url })',
      '{ url': "{ commandTimeout: '1m', url",
      'backend:': "ttl: '3m', waitTimeout: '3m', backend:",
    },
  });
  return AppModule as Type;
}
