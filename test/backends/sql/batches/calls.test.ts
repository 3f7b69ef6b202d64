// Calls of `once` whose requests are all sent in batches.
import { Batcher } from '../../../../lib/backends/kit/lease/batcher';
import type { LockService } from '../../../../lib/core/lock-service';
import { setBatchesForced } from '../../../support/forced-batches';
import { freePort } from '../../../support/servers/ports';
import { TcpProxy } from '../../../support/servers/proxy';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';
import { newKeys, readRow, updateRow } from './support';

const INIT = { prefix: '', ttl: '1h', warn: () => undefined } as const;
const REMEMBER = { remember: '1h' } as const;

beforeAll(() => setBatchesForced(Batcher, true));

/** Calls `once` for all keys at the same time, and resolves with the keys whose work has run. */
async function runOnce(locks: LockService, keys: readonly string[]): Promise<string[]> {
  const runs: string[] = [];
  await Promise.all(keys.map((key) => locks.once(key, () => runs.push(key), REMEMBER)));
  return runs.sort();
}

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const open = (url = on().server.url) => on().service({ url, options: database.sized(1), commandTimeout: '2m' }, INIT);

  /** Starts a proxy that closes the connection instead of delivering the reply to the nth statement with several keys. */
  async function proxyThatCuts(keys: readonly string[], nth: number) {
    const state = { statements: 0, hasCut: false };
    const proxy: TcpProxy = new TcpProxy(on().server, await freePort(), {
      rewrite(request) {
        const named = keys.filter((key) => request.includes(key));
        if (named.length > 1) state.statements++;
        return request;
      },
      rewriteReply(reply) {
        if (state.statements === nth && !state.hasCut) {
          state.hasCut = true;
          proxy.cut(() => true);
        }
        return reply;
      },
    });
    closeLater(() => proxy.close());
    await proxy.restore();
    return { url: proxy.url, state };
  }

  it('after a cut at any statement of a batch, all work runs once, is recorded, and leaves no lock', async () => {
    const direct = await open();
    let cuts = 0;

    for (;;) {
      // Half of the keys have a lease row and an outdated record, so that each batch needs all of its statements.
      const keys = newKeys(6);
      const known = await runOnce(direct, keys.slice(3));
      for (const key of known) await updateRow(on(), `done:${key}`, 'version = 1');

      const { url, state } = await proxyThatCuts(keys, cuts + 1);
      const locks = await open(url);
      expect(await runOnce(locks, keys)).toEqual(keys);
      expect(await runOnce(direct, keys)).toEqual([]);
      await until('the release of all rows', async () => {
        const held = await on().query(
          "SELECT 1 FROM nestlock WHERE holder IS NOT NULL AND nestlock.key LIKE 'lease:%'",
        );
        return held.length === 0;
      });
      await locks.close();

      if (!state.hasCut) break;
      cuts++;
    }

    // Acquiring, reading, recording and releasing take one statement each in PostgreSQL, and 4, 1, 4 and 2 in MySQL.
    expect(cuts).toBeGreaterThanOrEqual(database === DATABASES[0] ? 4 : 11);
  });

  it('only the work without a record runs', async () => {
    const locks = await open();
    const keys = newKeys(6);
    await runOnce(locks, keys.slice(0, 3));
    expect(await runOnce(locks, keys)).toEqual(keys.slice(3));
  });

  it('only the call whose lease has expired fails, and its work is not recorded', async () => {
    const locks = await open();
    const keys = newKeys(4);
    const work = () => updateRow(on(), `lease:${keys[1]}`, 'expires_at = 1');
    const outcomes = await Promise.allSettled(keys.map((key) => locks.once(key, work, REMEMBER)));

    const ran = { value: { ran: true } };
    expect(outcomes).toMatchObject([ran, { reason: { name: 'LockLostError' } }, ran, ran]);
    expect(await readRow(on(), `done:${keys[1]}`)).toBeUndefined();
  });
});
