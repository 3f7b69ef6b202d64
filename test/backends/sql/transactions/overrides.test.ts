// An override and its `super` call share one transaction, which also stores the record of `once`.
import { DistributedLock, type DistributedLockOptions, LockModule } from 'nestlock';
import { boot } from '../../../nest/support';
import { DATABASES } from '../databases';
import { closeLater, insert, useDatabase } from '../support';
import { startApplication } from './application';

describe.each(DATABASES)('$name', (database) => {
  const at = useDatabase(database);

  async function start(key: string, options: DistributedLockOptions) {
    const { transactions, query } = await startApplication(at(), database, 3);

    class Webhooks {
      @DistributedLock('event:{id}', { once: '1d' })
      async receive(id: string, _fails = false): Promise<void> {
        await query(insert(id));
      }
    }
    class LoggedWebhooks extends Webhooks {
      @DistributedLock(key, options)
      override async receive(id: string, fails = false): Promise<void> {
        await super.receive(id);
        if (fails) throw new Error('mine');
      }
    }

    const backend = database.backend({ url: at().server.url, strategy: 'transaction', commandTimeout: '20s' });
    const imports = [LockModule.forRoot({ backend, transactions, waitTimeout: '1m' })];
    const app = await boot({ imports, providers: [LoggedWebhooks] });
    closeLater(() => app.close());
    return app.get(LoggedWebhooks);
  }

  it.each<[string, string, DistributedLockOptions]>([
    ['the same key', 'event:{id}', {}],
    ['the same key and once', 'event:{id}', { once: '1d' }],
    ['another key', 'log:{id}', {}],
  ])('the base method commits once under an override with %s', async (id, key, options) => {
    const webhooks = await start(key, options);

    await expect(webhooks.receive(id, true)).rejects.toThrow('mine');
    expect(await at().written()).toEqual([]);

    await Promise.all([webhooks.receive(id), webhooks.receive(id)]);
    await webhooks.receive(id);
    expect(await at().written()).toEqual([id]);
  });
});
