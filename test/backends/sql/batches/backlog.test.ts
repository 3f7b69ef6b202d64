// A long backlog starts batches, and a short backlog does not.
import { PooledDatabase } from '../../../../lib/backends/sql/database/pooled-database';
import { MysqlDone } from '../../../../lib/backends/sql/mysql/done';
import { MysqlLease } from '../../../../lib/backends/sql/mysql/lease';
import { PostgresDone } from '../../../../lib/backends/sql/postgres/done';
import { PostgresLease } from '../../../../lib/backends/sql/postgres/lease';
import { LEASE_BATCHES, ONCE_BATCHES } from '../../../support/forced-batches';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { newKeys } from './support';

afterEach(() => jest.restoreAllMocks());

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const open = (connections: number) =>
    on().service({ options: database.sized(connections), commandTimeout: '10m' }, { ttl: '1h', waitTimeout: '10m' });

  it('30 calls on 5 connections start none of the batches that need a long backlog', async () => {
    const batches = [
      ...LEASE_BATCHES.map((name) => jest.spyOn(MysqlLease.prototype, name)),
      ...ONCE_BATCHES.map((name) => jest.spyOn(MysqlDone.prototype, name)),
      ...ONCE_BATCHES.map((name) => jest.spyOn(PostgresDone.prototype, name)),
      jest.spyOn(PostgresLease.prototype, 'readAll'),
    ];
    const locks = await open(5);
    const keys = newKeys(30);

    await Promise.all(keys.map((key) => locks.once(key, () => undefined, { remember: '1h' })));
    await Promise.all(keys.map((key) => locks.inspect(key)));
    for (const batch of batches) expect(batch).not.toHaveBeenCalled();
  });

  it('2,000 calls on one connection share their requests', async () => {
    const locks = await open(1);
    const keys = newKeys(2_000);
    const single = jest.spyOn(PooledDatabase.prototype, 'use');
    const sequences = jest.spyOn(PooledDatabase.prototype, 'sequence');

    const outcomes = await Promise.all(keys.map((key) => locks.once(key, () => key, { remember: '1h' })));
    expect(outcomes.map(({ result }) => result)).toEqual(keys);
    expect(single.mock.calls.length + sequences.mock.calls.length).toBeLessThan(keys.length / 2);
  });

  it('of two services that try the same 300 keys, exactly one gets each key, with a greater token', async () => {
    const services = [await open(2), await open(2)];
    const keys = newKeys(300);
    const tokens = new Map<string, bigint>();

    for (let round = 0; round < 3; round++) {
      const attempts = await Promise.all(services.flatMap((locks) => keys.map((key) => locks.tryAcquire(key))));
      const held = attempts.filter((lock) => lock !== null);
      expect(held.flatMap((lock) => lock.keys).sort()).toEqual(keys);

      for (const lock of held) {
        const key = lock.keys[0]!;
        expect(lock.fencingToken).toBeGreaterThan(tokens.get(key) ?? 0n);
        tokens.set(key, lock.fencingToken);
      }
      await Promise.all(held.map((lock) => lock.release()));
    }
  });
});
