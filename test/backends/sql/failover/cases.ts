// Failovers from a primary to its standby, for PostgreSQL and MySQL.
import type { Lock } from '../../../../lib/core/lock';
import { acquireInPhases } from '../../../support/faults/renewal-cycle';
import type { ReplicaPair } from '../../../support/servers/replica';
import { until, untilRenewed } from '../../../support/servers/until';
import type { SqlServer } from '../databases';
import type { Scenario } from './scenario';

export type Pair = ReplicaPair<SqlServer, Pick<SqlServer, 'host' | 'port' | 'url' | 'query'>>;

/** Discards the replication data in transit, kills the primary, and promotes the standby. */
export async function failOver(pair: Pair): Promise<void> {
  pair.link.cut();
  await pair.primary.kill();
  await pair.promote();
}

export async function keepsEveryLease(scenario: Scenario, pair: Pair): Promise<void> {
  const address = await scenario.address(pair.primary);
  const [holder, rival] = [await scenario.service(address), await scenario.service(address)];
  await pair.replicated();
  pair.link.delay(250); // asynchronous replication would lose the last commits
  await holder.once('job', () => {}, { remember: '1h' });
  const [exclusive, shared] = await Promise.all([holder.acquire('a'), holder.acquire('b', { mode: 'shared' })]);
  await failOver(pair);
  address.moveTo(pair.standby);

  expect(await rival.tryAcquire('a')).toBeNull();
  expect(await rival.tryAcquire('b')).toBeNull();
  expect(await rival.once('job', () => {}, { remember: '1h' })).toEqual({ ran: false });
  await Promise.all([untilRenewed(exclusive), untilRenewed(shared)]);
  await Promise.all([exclusive.release(), shared.release()]);
  expect((await rival.tryAcquire('a'))?.fencingToken).toBeGreaterThan(exclusive.fencingToken);
}

export async function keepsLeasesOfSilentPrimary(scenario: Scenario, pair: Pair): Promise<void> {
  const address = await scenario.address(pair.primary);
  const acquire = async (key: string) => (await scenario.service(address, { commandTimeout: '2s' })).acquire(key);
  const locks = await acquireInPhases(`silent ${pair.primary.port}`, 20_000, acquire);
  address.proxy.silence(); // the holders do not notice that their connections end
  await failOver(pair);
  address.moveTo(pair.standby);

  await Promise.all(locks.map(untilRenewed));
  const rival = await scenario.service(address);
  for (const { keys } of locks) expect(await rival.tryAcquire(keys)).toBeNull();
}

export async function grantsNoLeaseWithoutStandby(
  scenario: Scenario,
  pair: Pair,
  commandTimeout = 3_000,
): Promise<void> {
  const withLongTimeout = await scenario.service(pair.primary);
  // Creates the lock row in advance, so that the commit that blocks below is the one that grants the lock, not the row's insertion.
  await withLongTimeout.run('a', () => {});
  const withShortTimeout = await scenario.service(pair.primary, { commandTimeout });
  pair.link.hold('both');
  await expect(withShortTimeout.tryAcquire('a')).rejects.toMatchObject({ name: 'LockUnavailableError' });
  await pair.link.restore();
  await until('a lock after the outage', () => withLongTimeout.tryAcquire('a'));
}

export async function rollsBackTransaction(scenario: Scenario, pair: Pair): Promise<void> {
  await pair.primary.query('CREATE TABLE writes (word varchar(99) PRIMARY KEY)');
  const address = await scenario.address(pair.primary);
  const locks = await scenario.service(address, { strategy: 'transaction' });
  const write = async (lock: Lock, word: string): Promise<bigint> => {
    await scenario.database.through(lock, `INSERT INTO writes VALUES ('${word}')`);
    return lock.fencingToken;
  };
  await locks.run('a', (lock) => write(lock, 'before'));
  await pair.replicated();
  let token = 0n;
  const interrupted = locks.run('a', async (lock) => {
    token = await write(lock, 'interrupted');
    await failOver(pair);
    await until('the loss', () => lock.signal.aborted);
  });
  await expect(interrupted).rejects.toMatchObject({ name: 'LockLostError', reason: 'session' });

  address.moveTo(pair.standby);
  expect(await locks.run('a', (lock) => write(lock, 'next'))).toBeGreaterThan(token);
  expect(await pair.standby.query('SELECT word FROM writes ORDER BY word')).toEqual([
    { word: 'before' },
    { word: 'next' },
  ]);
}

export async function grantsLeaseTwice(scenario: Scenario, pair: Pair): Promise<void> {
  const address = await scenario.address(pair.primary);
  const holder = await scenario.service(address);
  await holder.run('a', () => {});
  await pair.replicated();
  pair.link.hold('both');
  const first = await holder.acquire('a');
  await failOver(pair);

  // Checks that both services hold the lock before `address` is moved to the standby. After the move, the first holder's next renewal
  // detects that its lock is lost.
  const second = await (await scenario.service(pair.standby)).tryAcquire('a');
  expect([first.held, second?.held]).toEqual([true, true]);
  expect(second!.fencingToken).toBeGreaterThan(first.fencingToken);
  address.moveTo(pair.standby);
  await until('the next renewal', () => first.signal.aborted);
  expect(first.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'stolen' });
  expect(second!.held).toBe(true);
}
