// MySQL Group Replication. A lagging member reads stale rows, so only the certification of its commits can protect a lock.
import type { Lock } from '../../../../lib/core/lock';
import type { LockService } from '../../../../lib/core/lock-service';
import type { MysqlGroup } from '../../../support/servers/replica-mysql-group';
import { until, untilRenewed } from '../../../support/servers/until';
import type { Scenario } from './scenario';

const HOUR = { remember: '1h' } as const;

export async function groupKeepsEveryLease(scenario: Scenario, group: MysqlGroup): Promise<void> {
  const address = await scenario.address(group.first);
  const [holder, rival] = [await scenario.service(address), await scenario.service(address)];
  const withShortTimeout = await scenario.service(address, { commandTimeout: '3s' });
  await holder.run(['a', 'b'], () => {});
  const catchUp = await group.lag();
  const [exclusive, shared] = await Promise.all([holder.acquire('a'), holder.acquire('b', { mode: 'shared' })]);
  await group.first.kill();
  await group.elected();
  address.moveTo(group.second);

  // The new primary has not applied the grants yet.
  await expect(withShortTimeout.tryAcquire('a')).rejects.toMatchObject({ name: 'LockUnavailableError' });
  catchUp();
  expect(await rival.tryAcquire('a')).toBeNull();
  expect(await rival.tryAcquire('b')).toBeNull();
  await Promise.all([untilRenewed(exclusive), untilRenewed(shared)]);
  await Promise.all([exclusive.release(), shared.release()]);
  expect((await rival.tryAcquire('a'))?.fencingToken).toBeGreaterThan(exclusive.fencingToken);
}

export async function leasesExcludeAcrossPrimaries(scenario: Scenario, group: MysqlGroup): Promise<void> {
  const [holder, rival] = await servicesOf(scenario, group, 'lease');
  await holder.run(['exclusive', 'shared', 'semaphore', 'job'], () => {});
  const catchUp = await group.lag();
  const lock = await holder.acquire('exclusive');
  await holder.acquire('shared', { mode: 'shared' });
  await holder.acquire('semaphore', { permits: 1 });
  await holder.once('job', () => {}, HOUR);
  const job = jest.fn();

  expect((await rival.inspect('exclusive')).holders).toEqual([]); // proves that the member lags
  await expectRejected(rival.tryAcquire('exclusive'));
  await expectRejected(rival.tryAcquire('exclusive', { mode: 'shared' }));
  await expectRejected(rival.tryAcquire('shared'));
  await expectRejected(rival.tryAcquire('semaphore', { permits: 1 }));
  await expectRejected(rival.once('job', job, HOUR));
  catchUp();
  await group.replicated();
  expect(await rival.tryAcquire('exclusive')).toBeNull();
  expect(await rival.once('job', job, HOUR)).toEqual({ ran: false });
  expect(job).not.toHaveBeenCalled();
  await lock.release();
  expect((await rival.acquire('exclusive')).fencingToken).toBeGreaterThan(lock.fencingToken);
}

export async function renewalsExcludeAcrossPrimaries(scenario: Scenario, group: MysqlGroup): Promise<void> {
  const [holder, rival] = await servicesOf(scenario, group, 'lease');
  const lock = await holder.acquire('renewed', { ttl: '30s' });
  const catchUp = await group.lag();
  await until('the stale row to expire', async () => (await rival.inspect('renewed')).holders.length === 0);
  await expectRejected(rival.tryAcquire('renewed'));
  expect(lock.held).toBe(true);
  catchUp();
}

export async function onceRepeatsOnLaggingPrimary(scenario: Scenario, group: MysqlGroup): Promise<void> {
  const address = await scenario.address(group.first);
  // Drops the release, as if the holder had crashed. A replicated release would conflict with the rival's acquisition.
  address.proxy.drop('requests', ({ sent }) => sent.includes('SET holder = NULL'));
  const holder = await scenario.service(address);
  await group.replicated();
  const rival = await scenario.service(group.second);
  let catchUp = (): void => {};
  const work = async (): Promise<void> => void (catchUp = await group.lag());
  holder.once('job', work, { ...HOUR, ttl: '30s' }).catch(() => undefined);
  await until('the release, which follows the record', () => address.proxy.dropped > 0);
  expect(await rival.once('job', () => catchUp(), HOUR)).toMatchObject({ ran: true });
}

export async function transactionsOverlapAcrossPrimaries(scenario: Scenario, group: MysqlGroup): Promise<void> {
  await group.first.query('CREATE TABLE writes (word varchar(99) PRIMARY KEY)');
  const [one, other] = await servicesOf(scenario, group, 'transaction');
  const write = (lock: Lock, word: string) => scenario.database.through(lock, `INSERT INTO writes VALUES ('${word}')`);
  await one.run('a', () => {});
  await group.replicated();
  let overlap: boolean[] = [];
  const outer = other.run('a', async (first) => {
    await write(first, 'commits last');
    await one.run('a', async (second) => {
      await write(second, 'commits first');
      overlap = [first.held, second.held];
    });
  });
  await expect(outer).rejects.toThrow();
  expect(overlap).toEqual([true, true]);
  await group.replicated();
  expect(await group.second.query('SELECT word FROM writes')).toEqual([{ word: 'commits first' }]);
}

/** Opens one service on each member. */
async function servicesOf(
  scenario: Scenario,
  group: MysqlGroup,
  strategy: 'lease' | 'transaction',
): Promise<[LockService, LockService]> {
  const onFirst = await scenario.service(group.first, { strategy });
  await group.replicated();
  return [onFirst, await scenario.service(group.second, { strategy })];
}

/** Expects that the group has rejected the commit in its certification. */
async function expectRejected(attempt: Promise<unknown>): Promise<void> {
  await expect(attempt).rejects.toMatchObject({
    name: 'LockUnavailableError',
    message: expect.stringContaining('Plugin instructed the server to rollback'),
  });
}
