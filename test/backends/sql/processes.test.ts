import { setTimeout as sleep } from 'node:timers/promises';
import { callerClock, systemClock } from '../../../lib/core/runtime/clock';
import { checkExclusion } from '../../support/processes/check-exclusion';
import { DATABASES } from './databases';
import { EXCLUSIVE, timed, TRANSACTIONAL, TTL, useDatabase } from './support';

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`);

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const writes = (word: string): string => `INSERT INTO writes VALUES ('${word}')`;

  describe('a process that is killed', () => {
    it.each(TRANSACTIONAL)('leaves no writes, and nobody waits for its ttl (%s)', async (strategy) => {
      const [holder, next] = await Promise.all([on().worker({ strategy }), on().service({ strategy })]);
      await holder.ask('enter', 'k', [writes('lost')]);
      const waiting = next.run('k', (lock) => on().write(lock, 'next'));
      await holder.kill();
      expect(await timed(() => waiting)).toBeLessThan(15_000); // well before the TTL of 30 s
      expect(await on().written()).toEqual(['next']);
    });
  });

  describe('a process that is stopped beyond its ttl', () => {
    it.each(TRANSACTIONAL)('loses its session: its late writes fail, and run rejects (%s)', async (strategy) => {
      const [holder, next] = await Promise.all([
        on().worker({ strategy }, { ttl: 4 * TTL }),
        on().service({ strategy }),
      ]);
      await holder.ask('enter', 'k', [writes('lost')]);
      holder.signal('SIGSTOP');
      if (strategy === 'transaction') await next.run('k', (lock) => on().write(lock, 'next'));
      await on().untilNoTransactions();
      holder.signal('SIGCONT');
      await expect(holder.ask('leave', 'k', [writes('late')])).rejects.toMatchObject({ name: 'LockLostError' });
      expect(await on().written()).toEqual(strategy === 'transaction' ? ['next'] : []);
    });
  });

  it('transaction: a holder that cannot detect its pause is rolled back while `held` is true', async () => {
    const [proxy, strategy] = [await on().proxy(), 'transaction' as const];
    const holder = await on().service({ strategy, url: proxy.url }, { ttl: 3 * TTL });
    const other = await on().service({ strategy });
    const run = holder.run('k', async (lock) => {
      await on().write(lock, 'lost');
      // Simulates a paused machine: its clock stops, and it neither sends nor receives.
      for (const clock of [systemClock, callerClock]) {
        const now = clock.now();
        jest.spyOn(clock, 'now').mockReturnValue(now);
      }
      proxy.hold('both');
      try {
        await other.run('k', (next) => on().write(next, `next, first held: ${lock.held}`));
      } finally {
        jest.restoreAllMocks();
        await proxy.restore();
      }
    });
    await expect(run).rejects.toMatchObject({ name: 'LockLostError' });
    expect(await on().written()).toEqual(['next, first held: true']);
  });

  it.each(EXCLUSIVE)(
    '%s: two processes with pools of 5 exclude each other under load, on 10 connections at most',
    async (strategy) => {
      const options = { strategy, options: database.sized(5) };
      const workers = await Promise.all([1, 2].map(() => on().worker(options, { waitTimeout: '60s' })));
      const jobs = [...KEYS, ...KEYS].map((key) => ({ key, sections: 2, options: {} }));
      const all = Promise.all(workers.map((worker) => worker.ask('load', jobs)));
      let isDone = false;
      const done = (): void => void (isDone = true);
      all.then(done, done);
      const inspector = await on().pool(1).connect();
      try {
        for (; !isDone; await sleep(20)) {
          expect((await inspector.query(database.sessions)).length).toBeLessThanOrEqual(10);
        }
      } finally {
        inspector.release();
      }
      const intervals = (await all).flat();
      expect(intervals).toHaveLength(2 * 40 * 2);
      for (const key of KEYS) {
        checkExclusion(
          intervals.filter((interval) => interval.key === key),
          0,
        );
      }
    },
  );
});
