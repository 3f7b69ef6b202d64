// A healthy Redis that answers slowly: it has a backlog, or its replica is far away.
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';
import { ConnectionProbe } from '../../../lib/backends/redis/connection/probe';
import { startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { follow, proxyOf, serviceOn, useRedis } from './support';

const redis = useRedis({ conf: ['repl-diskless-sync-delay 0', 'user app on >secret ~* &* +@all -@dangerous'] });

it('every reply is reported to the probe of the connection', async () => {
  const locks = await serviceOn(redis.server.url);
  const onReply = jest.spyOn(ConnectionProbe.prototype, 'onReply');
  await locks.run('k', () => undefined);
  expect(onReply).toHaveBeenCalledTimes(2);
  onReply.mockRestore();
});

it.each(['ioredis', 'node-redis'])('%s: locks share a WAIT, also if the user may not run INFO', async (driver) => {
  const { server } = redis;
  const [replica, link] = [await startRedis(), await proxyOf(server)];
  try {
    await follow(replica, link);
    const url = server.url.replace('//', '//app:secret@');
    const target = driver === 'ioredis' ? { url } : { client: createClient({ url }) };
    const locks = await serviceOn({ ...target, commandTimeout: '2m', replicas: { atLeast: 1 } }, { warn: () => 0 });
    await locks.run('first', () => undefined);
    await server.command('script', 'flush');
    await server.command('config', 'resetstat');
    link.hold('both'); // each WAIT lasts until all locks have been requested, however slow the machine is
    const calls = [];
    for (let i = 0; i < 100; i++) {
      calls.push(locks.run(`order:${i}`, () => undefined));
      await sleep(1);
    }
    await link.restore();
    await Promise.all(calls);
    const [, waits] = /cmdstat_wait:calls=(\d+)/.exec(String(await server.command('info', 'commandstats')))!;
    expect(Number(waits)).toBeLessThan(6);
  } finally {
    await replica.stop();
    await until('no replica', async () => /connected_slaves:0/.test(String(await server.command('info'))));
  }
});
