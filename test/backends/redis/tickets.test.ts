import { LockUnavailableError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { proxyOf, serviceOn, useRedis } from './support';

const redis = useRedis();

/** The ttl of detached locks, in ms. Much longer than any test waits. */
const ticketTtl = 600_000;

it('a lock that was resumed and released stays free if the server has lost both', async () => {
  const { server } = redis;
  const [web, worker] = [await serviceOn(server.url), await serviceOn(server.url)];
  const ticket = await web.detach(await web.acquire('export'), { ttl: ticketTtl });
  await server.command('save');
  await (await worker.resume(ticket)).release();
  await server.kill();
  await server.start();
  await (await web.acquire('export', { waitTimeout: '40s' })).release(); // long before the ticket's ttl ends
});

it('a lock whose resumption the server has lost is free when it is released', async () => {
  const { server } = redis;
  const [web, worker] = [await serviceOn(server.url), await serviceOn(server.url)];
  const ticket = await web.detach(await web.acquire('export'), { ttl: ticketTtl });
  await server.command('save');
  const lock = await worker.resume(ticket);
  await server.kill();
  await server.start();
  await lock.release();
  await (await web.acquire('export', { waitTimeout: '40s' })).release(); // long before the ticket's ttl ends
});

it('a request to resume that is late does not take the lock from the next try', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [slow, worker] = [await serviceOn({ url: proxy.url, commandTimeout: '1s' }), await serviceOn(server.url)];
  await slow.run('before', () => undefined);
  const ticket = await worker.detach(await worker.acquire('export'), { ttl: ticketTtl });
  proxy.hold('requests');
  await expect(slow.resume(ticket)).rejects.toThrow(LockUnavailableError);
  const lock = await worker.resume(ticket);
  await proxy.restore();
  // This call uses the same connection as the delayed resume(), so the server has received that request when the call ends.
  await slow.run('after', () => undefined, { waitTimeout: '60s' });
  await lock.release();
  await (await worker.acquire('export')).release();
});

it.each([false, true])(
  'with grace, a detached lock that was released is not recorded again in an empty server: its worker has gone: %s',
  async (hasGone) => {
    const { server } = redis;
    const settings = { url: server.url, grace: '8s', commandTimeout: '30s' };
    const [web, worker] = [await serviceOn(settings), await serviceOn(settings)];
    const ticket = await web.detach(await web.acquire('export'), { ttl: ticketTtl });
    await (await worker.resume(ticket)).release();
    if (hasGone) {
      await worker.close();
      const heard = async (): Promise<number> => {
        const [, until] = (await server.command('zrange', '{nestlock:}:members', 0, 0, 'withscores')) as string[];
        return Number(until);
      };
      const before = await heard();
      await until('two heartbeats, which forget it', async () => (await heard()) > before + 6_000);
    }
    await server.restartEmpty();
    await (await web.acquire('export', { waitTimeout: '40s' })).release(); // long before the ticket's ttl ends
    await server.command('flushall'); // removes the membership keys
  },
);

it('with grace, a reader whose lock an operator has ended does not record it again', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [reader, operator] = [
    await serviceOn({ url: proxy.url, grace: '60s' }, { ttl: 60_000 }), // the long ttl keeps renewals out of this test
    await serviceOn({ url: server.url, grace: '60s' }),
  ];
  for (const options of [{ mode: 'shared' }, { permits: 3 }] as const) {
    const lock = await reader.acquire('list', options);
    const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
    expect(await operator.free('list')).toBe(true);
    await operator.run('list', () => undefined);
    proxy.cut();
    await proxy.restore();
    await lost;
    expect((await operator.inspect('list')).holders).toEqual([]);
  }
  await server.command('flushall');
});
