import { type MysqlPair, startMysqlPair, statusOf } from '../../../support/servers/replica-mysql';
import { type MysqlGroup, type MysqlGroupOptions, startMysqlGroup } from '../../../support/servers/replica-mysql-group';
import { DATABASES } from '../databases';
import {
  grantsLeaseTwice,
  grantsNoLeaseWithoutStandby,
  keepsEveryLease,
  keepsLeasesOfSilentPrimary,
  rollsBackTransaction,
} from './cases';
import {
  groupKeepsEveryLease,
  leasesExcludeAcrossPrimaries,
  onceRepeatsOnLaggingPrimary,
  renewalsExcludeAcrossPrimaries,
  transactionsOverlapAcrossPrimaries,
} from './group-cases';
import { scenario, type Scenario } from './scenario';

const mysql = DATABASES.find(({ name }) => name !== 'PostgreSQL')!;

/** Sets the timeout of semi-synchronous replication to its maximum, about 49 days. */
const NO_TIMEOUT = ['rpl-semi-sync-source-timeout=4294967295'];

type Case<Servers> = (scenario: Scenario, servers: Servers) => Promise<void>;

function onPair(mode: 'semi-sync' | 'async', body: Case<MysqlPair>, conf: readonly string[] = []): () => Promise<void> {
  return scenario(mysql, async (current) => body(current, await current.use(startMysqlPair(mode, { conf }))));
}

function onGroup(mode: MysqlGroupOptions['mode'], body: Case<MysqlGroup>): () => Promise<void> {
  const size = mode === 'single-primary' ? 3 : 2;
  return scenario(mysql, async (current) => body(current, await current.use(startMysqlGroup({ mode, size }))));
}

describe('MySQL failover to a replica', () => {
  it.concurrent(
    'semi-synchronous without timeout: every lease survives',
    onPair('semi-sync', keepsEveryLease, NO_TIMEOUT),
  );

  it.concurrent(
    'semi-synchronous without timeout: leases survive a primary that goes silent',
    onPair('semi-sync', keepsLeasesOfSilentPrimary, NO_TIMEOUT),
  );

  it.concurrent(
    'semi-synchronous without timeout: no lease is granted while the replica is unreachable',
    // The acquisition waits 15 s, longer than MySQL's default timeout of 10 s for semi-synchronous replication.
    onPair('semi-sync', (current, pair) => grantsNoLeaseWithoutStandby(current, pair, 15_000), NO_TIMEOUT),
  );

  it.concurrent(
    'semi-synchronous without timeout: a transaction lock is lost and rolled back',
    onPair('semi-sync', rollsBackTransaction, NO_TIMEOUT),
  );

  it.concurrent(
    'semi-synchronous with the default timeout: replication turns asynchronous, and a lease has two holders',
    onPair('semi-sync', async (current, pair) => {
      expect(await pair.primary.query('SELECT @@rpl_semi_sync_source_timeout AS ms')).toEqual([{ ms: 10_000 }]);
      expect(await statusOf(pair.primary, 'Rpl_semi_sync_source_status')).toBe('ON');
      await grantsLeaseTwice(current, pair);
    }),
  );

  it.concurrent('asynchronous: a lease has two holders until the next renewal', onPair('async', grantsLeaseTwice));
});

describe('MySQL Group Replication', () => {
  // The default values of `group_replication_consistency` in MySQL 8.4 and 8.0, respectively.
  it.concurrent.each(['BEFORE_ON_PRIMARY_FAILOVER', 'EVENTUAL'])(
    'single primary with %s: every lease survives',
    (level) =>
      onGroup('single-primary', async (current, group) => {
        await group.second.query('SET GLOBAL group_replication_consistency = ?', [level]);
        await groupKeepsEveryLease(current, group);
      })(),
  );

  it.concurrent(
    'several primaries: a lagging member grants no held lease',
    onGroup('multi-primary', leasesExcludeAcrossPrimaries),
  );

  it.concurrent(
    'several primaries: a member that has missed the renewals does not grant the lease',
    onGroup('multi-primary', renewalsExcludeAcrossPrimaries),
  );

  it.concurrent(
    'several primaries: a lagging member repeats the work of once if the holder crashes before its release',
    onGroup('multi-primary', onceRepeatsOnLaggingPrimary),
  );

  it.concurrent(
    'several primaries: transaction locks overlap, and only the first commit succeeds',
    onGroup('multi-primary', transactionsOverlapAcrossPrimaries),
  );
});
