import { expectDeadlinesFromRequests } from '../../support/faults/slow-replies';
import { rowsUsedBy } from '../../support/lease-rows';
import { claimOf } from '../redis/support';
import { DATABASES } from './databases';
import { closeLater, EXCLUSIVE, useDatabase } from './support';

describe.each(DATABASES)('the deadline of a lock in $name', (database) => {
  const on = useDatabase(database);

  it.each(EXCLUSIVE)('counts from the request, however slow the answer is: %s', async (strategy) => {
    const proxy = await on().proxy();
    await expectDeadlinesFromRequests(await on().service({ url: proxy.url, strategy }), proxy);
  });

  it('is not set back by a waiter that has read the row before a renewal', async () => {
    const holder = database.backend({ url: on().server.url, commandTimeout: '10s' });
    closeLater(async () => holder.close!());
    const grant = (await holder.acquire(claimOf({ key: 'nestlock:k' })))!;
    const rows = await rowsUsedBy(() => holder.inspect!('nestlock:k'));
    const before = await rows.read('lease:nestlock:k');
    await holder.renew([grant]);
    expect(await rows.replace(before, { ...before, awaited: true })).toBe(false);
    expect((await rows.read(before.name)).expiresAt).toBeGreaterThan(before.expiresAt);
    await grant.release({ ok: true });
  });
});
