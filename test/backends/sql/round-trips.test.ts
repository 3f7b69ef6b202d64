import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import { IS_MYSQL } from '../../support/servers/mariadb';
import { freePort } from '../../support/servers/ports';
import { TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { closeLater, TRANSACTIONAL, useDatabase } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  const isMysql = !isPostgres && IS_MYSQL;
  const key = isPostgres ? 'key' : '`key`';
  const nothing = (): void => undefined;

  /** Starts a proxy that records every request. */
  async function recorded(): Promise<{ url: string; requests: string[] }> {
    const requests: string[] = [];
    const rewrite = (request: Buffer): Buffer => (requests.push(request.toString('latin1')), request);
    const proxy = new TcpProxy(on().server, await freePort(), { rewrite });
    await proxy.restore();
    closeLater(() => proxy.close());
    return { url: proxy.url, requests };
  }

  describe.each(TRANSACTIONAL)('%s', (strategy) => {
    it('a new key takes at most two round trips more than a used key', async () => {
      const { url, requests } = await recorded();
      const locks = await on().service({ url, strategy });
      // Returns the fewest round trips that any of 20 lock calls needed, to ignore calls that also set up a connection or purge the table.
      const fewest = async (keyOf: (i: number) => string): Promise<number> => {
        const counts: number[] = [];
        for (let i = 0; i < 20; i++) {
          requests.length = 0;
          await locks.run(keyOf(i), nothing);
          counts.push(requests.length);
        }
        return Math.min(...counts);
      };
      const isShort = isPostgres || (!isMysql && strategy === 'transaction');
      expect([await fewest(() => 'used'), await fewest((i) => `new:${i}`)]).toEqual(isShort ? [2, 2] : [5, 7]);
    });

    it('a purged row is inserted again, and its tokens keep increasing', async () => {
      const locks = await on().service({ strategy });
      const tokenOf = (lock: Lock): bigint => (strategy === 'optimistic' ? 0n : lock.fencingToken);
      const before = await locks.run('purged', tokenOf);
      await on().query('DELETE FROM nestlock');
      const row = `SELECT 1 FROM nestlock WHERE ${key} = '${strategy}:nestlock:purged'`;
      const section = async (lock: Lock) => [tokenOf(lock), await on().query(row)] as const;
      const [after, rows] = await locks.run('purged', section, { waitTimeout: 0 });
      expect(rows).toHaveLength(1); // another connection saw the new lock row while the lock was still held
      expect(after > before).toBe(strategy === 'transaction');
    });

    if (isPostgres) {
      it('the server logs no warning about a needless COMMIT or ROLLBACK', async () => {
        const locks = await on().service({ strategy });
        await on().query(`CREATE TABLE ${strategy}_unique (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
        const statements = ['SELECT 1', `INSERT INTO ${strategy}_unique VALUES (1), (1)`, '/**/ COMMIT'];
        for (let i = 0; i < 30; i++) {
          await locks.run(`quiet:${i}`, (lock) => database.through(lock, statements[i % 3]!)).catch(nothing);
        }
        expect(on().server.log()).not.toContain('no transaction in progress');
      });
    }
  });

  describe('transaction', () => {
    const strategy = 'transaction';
    const services = (count: number) => Promise.all(Array.from({ length: count }, () => on().service({ strategy })));

    it('concurrent claims of a new key exclude each other', async () => {
      const all = await services(4);
      let holders = 0;
      const section = async (): Promise<void> => {
        expect(++holders).toBe(1);
        await new Promise(setImmediate);
        holders--;
      };
      for (let i = 0; i < 25; i++) await Promise.all(all.map((locks) => locks.run(`race:${i}`, section)));
    });

    if (!isPostgres && !isMysql) {
      it('a claim whose insert meets the holder of a new row learns that the lock is held', async () => {
        const [holder, late] = await services(2);
        const operator = await on().pool(1).connect();
        const pause = "IF NEW.`key` LIKE '%:late' AND NEW.fence > 0 THEN DO GET_LOCK('pause', 60); END IF";
        await operator.query(`CREATE TRIGGER pause BEFORE INSERT ON nestlock FOR EACH ROW ${pause}`);
        await operator.query("DO GET_LOCK('pause', 60)");
        const attempt = late!.tryAcquire('late');
        const paused = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
        await until('the paused insert', async () => (await on().query(paused)).length > 0);
        await operator.query("INSERT INTO nestlock (`key`, used_at) VALUES ('transaction:nestlock:late', 0)");
        const held = await holder!.acquire('late');
        await operator.query("DO RELEASE_LOCK('pause')");
        operator.release();
        await expect(attempt.finally(() => held.release())).resolves.toBeNull();
      });
    }

    it('the request that waits also draws the token', async () => {
      const { url, requests } = await recorded();
      const [holder, waiter] = [await on().service({ strategy }), await on().service({ url, strategy }, { ttl: '1h' })];
      const held = await holder.acquire('waited');
      const waiting = waiter.run('waited', () => requests.filter((request) => !request.includes('purge:')).length);
      await on().waiting();
      await until('the end of other requests', async () => {
        requests.length = 0;
        await sleep(150);
        return requests.length === 0;
      });
      await held.release();
      expect(await waiting).toBe(isMysql ? 2 : 0);
    });

    it('a long wait does not shorten the lock', async () => {
      const [holder, waiter] = await services(2);
      const held = await holder!.acquire('long');
      const waiting = waiter!.run('long', (lock) => performance.now() + lock.remainingTime(), { ttl: '10s' });
      await on().waiting();
      await sleep(1_100);
      const releasedAt = performance.now();
      await held.release();
      expect(await waiting).toBeGreaterThan(releasedAt + 9_500);
    });

    it('on a hot key, tokens increase after rollbacks, and critical sections keep the timeouts of their session', async () => {
      const timeouts = isPostgres
        ? "SELECT current_setting('lock_timeout') AS a, current_setting('statement_timeout') AS b"
        : `SELECT @@innodb_lock_wait_timeout AS a, @@${isMysql ? 'max_execution_time' : 'max_statement_time'} AS b`;
      const all = await services(3);
      const usual = await all[0]!.run('other', (lock) => database.through(lock, timeouts));
      const [tokens, seen]: [bigint[], unknown[]] = [[], []];
      const section = async (lock: Lock): Promise<void> => {
        tokens.push(lock.fencingToken);
        seen.push(await database.through(lock, timeouts));
        if (tokens.length % 3 > 0) throw new RangeError('rolled back');
      };
      await Promise.allSettled(Array.from({ length: 90 }, (_, i) => all[i % 3]!.run('hot', section)));
      expect(seen).toEqual(Array<unknown>(90).fill(usual));
      expect(tokens.filter((token, i) => i > 0 && token <= tokens[i - 1]!)).toEqual([]);
    });
  });
});
