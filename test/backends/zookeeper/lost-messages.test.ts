import { setTimeout as sleep } from 'node:timers/promises';
import { LockUnavailableError } from '../../../lib/core/errors';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import { untilQueued, nodesOn, proxyOf, serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

type Proxy = Awaited<ReturnType<typeof proxyOf>>;

/** Creates two services: `proxied`, whose connection the test can break, and `next`, which connects directly. */
async function two({ commandTimeout = '20s', sessionTimeout = 6_000 } = {}): Promise<{
  proxy: Proxy;
  proxied: LockService;
  next: LockService;
  warn: jest.Mock;
}> {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  const warn = jest.fn();
  const proxied = await serviceOn(
    { connect: proxy.connectString, sessionTimeout, commandTimeout },
    { ttl: sessionTimeout, warn },
  );
  const next = await serviceOn({ connect: server.connectString, sessionTimeout }, { ttl: sessionTimeout });
  await proxied.run('k', () => undefined); // creates the lock's parent node
  return { proxy, proxied, next, warn };
}

async function breakConnection(proxy: Proxy): Promise<void> {
  proxy.cut();
  await proxy.restore();
}

describe('when the reply to the creation of a node is lost', () => {
  it.each(['exclusive', 'shared'] as const)('the claim is granted once, by one node: %s', async (mode) => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two();
    proxy.drop('replies');
    const asked = proxied.acquire('k', { mode });
    const nodes = await untilQueued(server, 'k', 1);
    await breakConnection(proxy);
    const lock = await asked;
    await sleep(300);
    expect(await nodesOn(server, 'k')).toEqual(nodes);
    const waiting = next.acquire('k');
    await untilQueued(server, 'k', 2);
    expect(lock.held).toBe(true);
    await lock.release();
    const other = await waiting;
    expect(other.fencingToken).toBeGreaterThan(lock.fencingToken);
    await other.release();
  });

  it('the claim keeps its place in the queue', async () => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two();
    const lock = await next.acquire('k');
    proxy.drop('replies');
    const second = proxied.acquire('k');
    const nodes = await untilQueued(server, 'k', 2);
    const third = next.acquire('k');
    const all = await untilQueued(server, 'k', 3);
    await breakConnection(proxy);
    await sleep(300);
    expect(await nodesOn(server, 'k')).toEqual(all);
    expect(all.slice(0, 2)).toEqual(nodes);
    await lock.release();
    await (await second).release();
    await (await third).release();
  });

  it('and the connection breaks again and again, there is still one node and one grant', async () => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two();
    proxy.drop('replies');
    const asked = proxied.acquire('k');
    const nodes = await untilQueued(server, 'k', 1);
    for (let i = 0; i < 5; i++) {
      proxy.cut();
      proxy.drop('replies');
      await proxy.restore();
      await sleep(50 * i); // varies the moment at which the connection breaks
    }
    const lock = await asked;
    expect(await nodesOn(server, 'k')).toEqual(nodes);
    expect(lock.held).toBe(true);
    await lock.release();
    await (await next.acquire('k')).release();
  });

  it('a claim whose caller was refused leaves no node', async () => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two({ commandTimeout: '4s', sessionTimeout: 15_000 });
    proxy.drop('replies');
    await expect(proxied.acquire('k')).rejects.toThrow(LockUnavailableError);
    await untilQueued(server, 'k', 1);
    await breakConnection(proxy);
    await untilQueued(server, 'k', 0);
    await (await next.acquire('k', { waitTimeout: 0 })).release();
  });

  it('a claim of tryAcquire leaves no node', async () => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two();
    const lock = await next.acquire('k');
    proxy.drop('replies');
    const tried = proxied.tryAcquire('k');
    await untilQueued(server, 'k', 2);
    await breakConnection(proxy);
    expect(await tried).toBeNull();
    await untilQueued(server, 'k', 1);
    await lock.release();
  });
});

describe('when the connection breaks during a release', () => {
  it.each(['answer', 'request'])('and the %s is lost, the lock is free and does not count as lost', async (what) => {
    const { server } = zookeeper;
    const { proxy, proxied, next, warn } = await two();
    let begun = false;
    const done = proxied.run('k', async () => {
      proxy.drop(what === 'answer' ? 'replies' : 'requests');
      begun = true;
      return 'done';
    });
    await until('the body', () => begun);
    if (what === 'answer') await untilQueued(server, 'k', 0);
    else await until('a request', () => proxy.dropped > 0);
    await breakConnection(proxy);
    await (await next.acquire('k', { waitTimeout: '5s' })).release();
    expect(await done).toBe('done');
    expect(warn).not.toHaveBeenCalled();
  });

  it('release() resolves without an answer, and the lock is free later', async () => {
    const { server } = zookeeper;
    const { proxy, proxied, next } = await two({ commandTimeout: '4s', sessionTimeout: 15_000 });
    const lock = await proxied.acquire('k');
    proxy.drop('requests');
    await lock.release();
    await untilQueued(server, 'k', 1);
    const waiting = next.acquire('k');
    await breakConnection(proxy);
    await (await waiting).release();
  });
});
