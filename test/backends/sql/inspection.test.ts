import { until } from '../../support/servers/until';
import type { Lock } from '../../../lib/core/lock';
import { DATABASES } from './databases';
import { EXCLUSIVE, STRATEGIES, TTL, useDatabase, waited } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const deleteRow = ['DELETE FROM nestlock'];
  const dropTable = ['DROP TABLE nestlock'];
  const everything = [
    ...dropTable,
    ...(database.name === 'PostgreSQL' ? ['DROP SEQUENCE IF EXISTS nestlock_fence'] : []),
  ];
  const deeds = [
    ['the row', deleteRow],
    ['the table', dropTable],
    ...(database.name === 'PostgreSQL'
      ? ([
          ['the sequence', ['DROP SEQUENCE IF EXISTS nestlock_fence']],
          ['the table and the sequence', everything],
        ] as const)
      : []),
  ] as const;

  describe.each(deeds)('when an operator deletes %s', (_, deed) => {
    it.each(EXCLUSIVE)('between two locks, tokens still increase (%s)', async (strategy) => {
      const [one, other] = [await on().service({ strategy }), await on().service({ strategy })];
      const tokens: bigint[] = [];
      for (const locks of [one, other, one, other, one]) {
        await locks.run('k', ({ fencingToken }) => tokens.push(fencingToken));
        await on().query(...deed);
      }
      expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => (a < b ? -1 : 1)));
    });
  });

  it('transaction: an operator who deletes the row waits for the holder, and tokens increase', async () => {
    const strategy = 'transaction';
    const [holder, waiter] = [await on().service({ strategy }), await on().service({ strategy })];
    const lock = await holder.acquire('k');
    const deleted = on().query(...deleteRow);
    await on().blocked(/^(DROP|DELETE)/);
    const waiting = waiter.acquire('k');
    await on().waiting();
    expect(lock.held).toBe(true);
    await lock.release();
    await deleted;
    const next = await waiting;
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });

  it.each(deeds.slice(1))(
    'transaction: an operator who deletes %s waits for holder and waiter, and tokens increase',
    async (_, deed) => {
      const strategy = 'transaction';
      const services = [await on().service({ strategy }), await on().service({ strategy })];
      const lock = await services[0]!.acquire('k');
      const waiting = services[1]!.acquire('k');
      await on().waiting();
      const deleted = on().query(...deed);
      await on().blocked(/^(DROP|DELETE)/);
      expect(lock.held).toBe(true);
      await lock.release();
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
      await deleted;
      for (const locks of services) {
        const token = await locks.run('k', ({ fencingToken }) => fencingToken);
        expect(token).toBeGreaterThan(next.fencingToken);
      }
    },
  );

  describe.each([
    ['the row', deleteRow],
    ['the table', dropTable],
  ])('lease: when an operator deletes %s while the lock is held', (_, deed) => {
    it('the holder learns it, and the waiter gets the lock with a greater token', async () => {
      const [holder, waiter] = [await on().service({}, { ttl: 6 * TTL }), await on().service({}, { ttl: 6 * TTL })];
      const lock = await holder.acquire('k');
      const waiting = waiter.acquire('k');
      await waited('k');
      await on().query(...deed);
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await until('the news', () => lock.signal.aborted);
      expect(lock.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'stolen' });
      await lock.release();
      expect(next.held).toBe(true);
      await next.release();
    });
  });

  it('optimistic: a body runs again if an operator has deleted the row meanwhile', async () => {
    const locks = await on().service({ strategy: 'optimistic' });
    let runs = 0;
    await locks.run('k', async (lock) => {
      await on().write(lock, `run ${++runs}`);
      if (runs === 1) await on().query(...deleteRow);
    });
    expect(await on().written()).toEqual(['run 2']);
  });

  it.each([{}, { mode: 'shared' as const }])('lease: shows labels as they were given (%j)', async (options) => {
    const locks = await on().service();
    for (const label of ['nightly report, Köln', '100 %', "Ann's \\ import", 'ö'.repeat(100)]) {
      const lock = await locks.acquire('k', { ...options, label });
      const [holder] = (await locks.inspect('k')).holders;
      await lock.release();
      expect(holder!.label).not.toBe('');
      expect(label.startsWith(holder!.label!)).toBe(true);
      if (label.length < 50) expect(holder!.label).toBe(label);
    }
  });

  describe('a read-only database', () => {
    beforeAll(() => on().query(...database.newUser));
    afterEach(() => on().query(...database.readOnly.off));

    it('lease: is named by a call that waits for the release of the last one', async () => {
      const url = new URL(on().server.url);
      [url.username, url.password] = ['app', 'app'];
      const locks = await on().service({ url: url.href, commandTimeout: 4_000 });
      const lock = await locks.acquire('k');
      await on().query(...database.readOnly.on);
      await until('a refusal', () => locks.run('other', () => false).catch(() => true));
      const releasing = lock.release();
      await expect(locks.run('k', () => true)).rejects.toThrow(/read.only/i);
      await releasing;
      await on().query(...database.readOnly.off);
      await until('a lock', () => locks.run('k', () => true));
    });

    it.each(STRATEGIES)('makes locks reject with that reason, until it can write again (%s)', async (strategy) => {
      const url = new URL(on().server.url);
      [url.username, url.password] = ['app', 'app'];
      const work = async (lock: Lock): Promise<unknown> => {
        return strategy === 'lease' ? undefined : database.through(lock, 'UPDATE counters SET number = number + 1');
      };
      const locks = await on().service({ url: url.href, strategy });
      await locks.run('k', work);
      await on().query(...database.readOnly.on);
      const error: unknown = await until('a refusal', () =>
        locks.run('k', work).then(
          () => undefined,
          (thrown: unknown) => thrown,
        ),
      );
      expect(error).toHaveProperty('message', expect.stringMatching(/read.only/i));
      if (strategy !== 'optimistic') expect(error).toHaveProperty('name', 'LockUnavailableError');
      const opened = await on()
        .service({ url: url.href, strategy })
        .catch((thrown: Error) => thrown.message);
      if (typeof opened === 'string') expect(opened).toMatch(/read.only/i);
      await on().query(...database.readOnly.off);
      await until('a lock', () => locks.run('k', () => true));
    });
  });
});
