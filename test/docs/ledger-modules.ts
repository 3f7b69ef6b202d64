import type { Type } from '@nestjs/common';
import { example } from './pages';
import { run } from './run';

/** Loads the root module of sql-data.md without its wallet, on a test server, and with long timeouts for busy machines. */
export async function loadLedgerModules(type: 'postgres' | 'mysql', url: string): Promise<Type> {
  const { AppModule } = await run(example('sql-data', 'class AppModule'), {
    replace: {
      'nestlock/postgres': `nestlock/${type}`,
      postgresBackend: `${type}Backend`,
      'process.env.DATABASE_URL!': `'${url}'`,
      'nestlock.nestlock': 'nestlock',
      '{ url': "{ commandTimeout: '1m', url",
      'backend:': "ttl: '3m', waitTimeout: '3m', backend:",
      '[WalletService]': '[]',
    },
  });
  return AppModule as Type;
}
