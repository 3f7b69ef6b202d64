import { randomUUID } from 'node:crypto';
import { type Claim, holderPrefixOf, type LockBackend } from '../../../lib/core/backend';
import { LockLostError, LockUnavailableError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { closeLater, useDatabase } from './support';

/** One minute, in ms. */
const MINUTE = 60_000;

describe.each(DATABASES)('a lease in $name that is passed on', (database) => {
  const on = useDatabase(database);

  const connect = (): LockBackend => {
    const backend = database.backend({ url: on().server.url, commandTimeout: '20s' });
    closeLater(async () => backend.close!());
    return backend;
  };
  const claimOf = (holder: string, claim: Partial<Claim> = {}): Claim => ({
    ...{ key: 'k', holder, mode: 'exclusive', permits: 1, ttl: MINUTE, fences: 1, wait: false },
    ...{ signal: new AbortController().signal, contended: () => undefined, ...claim },
  });
  const heir = (holder: string): string => holderPrefixOf(holder) + randomUUID().slice(24);

  it('lasts as long as it should, even if an earlier renewal arrives late', async () => {
    const backend = connect();
    const holder = randomUUID();
    const grant = (await backend.acquire(claimOf(holder)))!;
    expect(await backend.resume!(claimOf(holder, { ttl: 60 * MINUTE }))).toMatchObject({ fence: grant.fence });
    await backend.renew([grant]);
    expect((await backend.inspect!('k')).holders[0]!.remainingTime).toBeGreaterThan(50 * MINUTE);
    await grant.release({ ok: true });
  });

  it('is taken over from the given holder only, and then out of reach for those who have the ticket', async () => {
    const holder = randomUUID();
    const grant = (await connect().acquire(claimOf(holder)))!;
    expect(await connect().resume!(claimOf(heir(holder), { from: heir(holder) }))).toBeNull();
    const last = await connect().resume!(claimOf(randomUUID(), { from: holder, ttl: 1_000 }));
    expect(last!.fence).toBeGreaterThan(grant.fence);
    expect(await connect().resume!(claimOf(heir(holder)))).toBeNull();
    expect(await last!.release({ ok: true })).toBe('released');
  });

  it('lasts no longer than before if another key of the same lock cannot be passed on', async () => {
    const locks = await on().service({}, { ttl: MINUTE });
    const lock = await locks.acquire(['a', 'b']);
    await locks.free('b');
    await expect(locks.detach(lock, { ttl: 10 * MINUTE })).rejects.toThrow(LockLostError);
    await until('its usual time', async () => (await locks.inspect('a')).holders[0]!.remainingTime! <= MINUTE);
    await lock.release();
  });

  it('is not taken from the next try by a request that is late', async () => {
    const proxy = await on().proxy();
    const [slow, worker] = [await on().service({ url: proxy.url, commandTimeout: '2s' }), await on().service()];
    await slow.run('before', () => undefined);
    const ticket = await worker.detach(await worker.acquire('k'), { ttl: 10 * MINUTE });
    proxy.hold('requests');
    await expect(slow.resume(ticket)).rejects.toThrow(LockUnavailableError);
    const lock = await worker.resume(ticket);
    await proxy.restore();
    await until('an answer', () => slow.run('after', () => true));
    await lock.release();
    await (await worker.acquire('k')).release();
  });

  it('has the token that its ticket names, and goes to one of those who have the ticket', async () => {
    const holder = randomUUID();
    const grant = (await connect().acquire(claimOf(holder)))!;
    const fence = grant.fence + 1n;
    const resumed = await Promise.all([1, 2, 3].map(() => connect().resume!(claimOf(heir(holder), { fence }))));
    const [next, ...others] = resumed.filter((each) => each !== null);
    expect(others).toEqual([]);
    expect(next).toMatchObject({ fence });
    expect(await grant.release({ ok: true })).toBe('lost');
    expect(await next!.release({ ok: true })).toBe('released');
  });
});
