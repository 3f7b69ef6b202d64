import { MysqlLease } from '../../../lib/backends/sql/mysql/lease';
import { PostgresLease } from '../../../lib/backends/sql/postgres/lease';
import { expectDeadlinesFromRequests } from '../../support/faults/slow-replies';
import { claimOf } from '../redis/support';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { closeLater, EXCLUSIVE, useDatabase } from './support';

describe.each(DATABASES)('the deadline of a lock in $name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';

  it.each(EXCLUSIVE)('counts from the request, however slow the answer is: %s', async (strategy) => {
    const proxy = await on().proxy();
    await expectDeadlinesFromRequests(await on().service({ url: proxy.url, strategy }), proxy);
  });

  it('is not set back by a waiter that has read the row before a renewal', async () => {
    const holder = database.backend({ url: on().server.url, commandTimeout: '10s' });
    closeLater(async () => holder.close!());
    const grant = (await holder.acquire(claimOf({ key: 'nestlock:k' })))!;
    const expiry = async (): Promise<unknown> =>
      on().query(`SELECT expires_at FROM nestlock WHERE ${isPostgres ? 'key' : '`key`'} = 'lease:nestlock:k'`);
    const { prototype } = isPostgres ? PostgresLease : MysqlLease;
    const { replace } = prototype;
    const expiries = [await expiry()];
    const spy = jest.spyOn(prototype, 'replace').mockImplementationOnce(async function (this: never, ...call) {
      await holder.renew([grant]);
      expiries.push(await expiry());
      const answer = await replace.apply(this, call);
      expiries.push(await expiry());
      return answer;
    });
    closeLater(async () => spy.mockRestore());
    const controller = new AbortController();
    const waiting = (await on().service()).acquire('k', { signal: controller.signal }).catch(() => undefined);
    const marked = "SELECT 1 FROM nestlock WHERE nestlock.key = 'lease:nestlock:k' AND shared IS NOT NULL";
    await until('the mark of the waiter', async () => (await on().query(marked)).length > 0);
    controller.abort(); // makes the waiter remove its entry (mark) from the lock row, which calls the mocked `replace`
    await until('the removal of the mark', () => expiries.length === 3);
    await grant.release({ ok: true });
    await waiting;
    const [before, renewed, after] = expiries;
    expect(renewed).not.toEqual(before);
    expect(after).toEqual(renewed);
  });
});
