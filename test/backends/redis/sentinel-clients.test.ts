import type { Redis } from 'ioredis';
import { createClient, createSubscriber } from '../../../lib/backends/redis/connection/connect';
import { resolveRedisOptions } from '../../../lib/backends/redis/connection/options';
import { startProxy } from '../../support/servers/proxy';
import { type SentinelGroup, startSentinel } from '../../support/servers/sentinel';
import { until } from '../../support/servers/until';

let group: SentinelGroup;
beforeAll(async () => {
  group = await startSentinel();
});
afterAll(() => group?.stop());

async function client(sentinels = group.sentinels.map(({ host, port }) => ({ host, port }))): Promise<Redis> {
  const made = createClient(resolveRedisOptions({ sentinels, name: group.name, commandTimeout: '10s' })) as Redis;
  made.on('error', () => undefined);
  await made.connect();
  return made;
}

/** Interrupts the client's search for the primary, as a failover does. */
async function disturb(disturbed: Redis): Promise<void> {
  const failed = new Promise((resolve) => disturbed.once('error', resolve));
  disturbed.once('connecting', () => disturbed.disconnect(true));
  disturbed.disconnect(true);
  await failed;
}

describe('a client that finds the primary by Sentinel', () => {
  it('reconnects after a failover while it looked for the primary, and so does its subscriber', async () => {
    const own = await client();
    const subscriber = createSubscriber(own) as Redis;
    subscriber.on('error', () => undefined);
    for (const each of [own, subscriber]) {
      await until('a connection', () => each.status === 'ready');
      await disturb(each);
      await until('the connection to be back', () => each.status === 'ready');
    }
    await expect(own.ping()).resolves.toBe('PONG');
    for (const each of [own, subscriber]) each.disconnect();
  });

  it('discovers the other sentinels, listens to them, and asks them when the first is unreachable', async () => {
    const proxy = await startProxy(group.sentinels[0]!);
    const listeners = async (): Promise<unknown> =>
      String(await group.sentinels[1]!.command('client', 'list')).split(' sub=1 ').length - 1;
    await until('no subscription', async () => (await listeners()) === 0);
    const own = await client([{ host: proxy.host, port: proxy.port }]);
    try {
      await until('a subscription', async () => (await listeners()) === 1);
      proxy.cut();
      const ready = new Promise((resolve) => own.once('ready', resolve));
      own.disconnect(true);
      await ready;
    } finally {
      own.disconnect();
      await proxy.close();
    }
    await until('the end of the subscription', async () => (await listeners()) === 0);
  });

  it('does not reconnect after it was closed', async () => {
    const own = await client();
    own.disconnect();
    await until('its end', () => own.status === 'end');
    await new Promise((resolve) => setTimeout(resolve, 300)); // longer than the delay before the first reconnection attempt
    expect(own.status).toBe('end');
  });
});
