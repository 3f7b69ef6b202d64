import { setTimeout as sleep } from 'node:timers/promises';
import { untilQueued, nodesOn, proxyOf, serviceOn, sessionsOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

describe('a short outage of ZooKeeper', () => {
  it('ends no session, so locks and places in the queue are kept', async () => {
    const { server } = zookeeper;
    const options = { connect: server.connectString, sessionTimeout: 30_000, commandTimeout: '20s' };
    const [one, other] = [await serviceOn(options, { ttl: 30_000 }), await serviceOn(options, { ttl: 30_000 })];
    const lock = await one.acquire('k');
    const waiting = other.acquire('k');
    const nodes = await untilQueued(server, 'k', 2);
    const sessions = await sessionsOn(server);
    await server.kill();
    const asked = other.acquire('new');
    await server.start();
    await (await asked).release();
    expect((await sessionsOn(server)).sort()).toEqual(sessions.sort());
    expect(await nodesOn(server, 'k')).toEqual(nodes);
    expect(lock.held).toBe(true);
    await lock.release();
    const next = await waiting;
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });
});

it('a silent connection is replaced in time to keep the lock', async () => {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  const [sessionTimeout, ttl] = [20_000, 20_000];
  const locks = await serviceOn({ connect: proxy.connectString, sessionTimeout, commandTimeout: '20s' }, { ttl });
  const lock = await locks.acquire('k');
  const sessions = await sessionsOn(server);
  proxy.silence();
  await locks.run('j', () => undefined);
  expect(await sessionsOn(server)).toEqual(sessions);
  expect(lock.held).toBe(true);
  await sleep(sessionTimeout / 2);
  expect(lock.held).toBe(true);
  await lock.release();
});
