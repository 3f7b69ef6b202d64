import { type PostgresPair, startPostgresPair } from '../../../support/servers/replica-postgres';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import {
  failOver,
  grantsLeaseTwice,
  grantsNoLeaseWithoutStandby,
  keepsEveryLease,
  keepsLeasesOfSilentPrimary,
  rollsBackTransaction,
} from './cases';
import { scenario, type Scenario } from './scenario';

const postgres = DATABASES.find(({ name }) => name === 'PostgreSQL')!;

type Case = (scenario: Scenario, pair: PostgresPair) => Promise<void>;

function onPair(mode: 'sync' | 'async', body: Case, conf: readonly string[] = []): () => Promise<void> {
  return scenario(postgres, async (current) => body(current, await current.use(startPostgresPair(mode, { conf }))));
}

/** Applies a function such as `pg_cancel_backend` to the next commit that waits for the standby. */
function interruptCommit({ primary }: PostgresPair, signal: string): Promise<unknown> {
  const sql = `SELECT ${signal}(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
  return until('a commit that waits for the standby', async () => (await primary.query(sql)).length > 0);
}

describe('PostgreSQL failover', () => {
  it.concurrent('synchronous: every lease survives', onPair('sync', keepsEveryLease));

  it.concurrent('synchronous: leases survive a primary that goes silent', onPair('sync', keepsLeasesOfSilentPrimary));

  it.concurrent(
    'synchronous: no lease is granted while the standby is unreachable',
    onPair('sync', grantsNoLeaseWithoutStandby),
  );

  it.concurrent('synchronous: a transaction lock is lost and rolled back', onPair('sync', rollsBackTransaction));

  it.concurrent('asynchronous: a transaction lock is lost and rolled back', onPair('async', rollsBackTransaction));

  it.concurrent('asynchronous: a lease has two holders until the next renewal', onPair('async', grantsLeaseTwice));

  it.concurrent(
    'synchronous_commit = local: a lease has two holders, despite a synchronous standby',
    onPair('sync', grantsLeaseTwice, ['synchronous_commit = local']),
  );

  it.concurrent(
    'synchronous: once trusts an unconfirmed record after an operator has terminated its waiting commit',
    onPair('sync', async (current, pair) => {
      const locks = await current.service(pair.primary, { strategy: 'transaction' });
      const once = (work: () => void) => locks.once('job', work, { remember: '1h' });
      let isBlocked = false;
      const block = (): void => {
        pair.link.hold('both');
        isBlocked = true;
      };
      await Promise.all([
        expect(once(block)).rejects.toMatchObject({ outcome: 'unknown' }),
        until('the blocked link', () => isBlocked).then(() => interruptCommit(pair, 'pg_terminate_backend')),
      ]);
      expect(await once(() => {})).toEqual({ ran: false });
      await failOver(pair);
      const next = await current.service(pair.standby, { strategy: 'transaction' });
      expect(await next.once('job', () => {}, { remember: '1h' })).toMatchObject({ ran: true });
    }),
  );
});
