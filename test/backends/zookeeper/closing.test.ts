import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../../lib/core/runtime/clock';
import { zookeeperBackend } from '../../../lib/backends/zookeeper';
import { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import {
  untilQueued,
  nodesOn,
  proxyOf,
  serviceOn,
  SESSION,
  sessionsOn,
  timed,
  useZooKeeper,
  workerOn,
} from './support';

const zookeeper = useZooKeeper();

async function clientsOf(): Promise<number> {
  const lines = (await zookeeper.server.fourLetter('cons')).split('\n');
  return lines.filter((line) => line.includes('sid=0x')).length;
}

it('an idle process keeps its session until it has deleted the node of a claim that timed out', async () => {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  const worker = await workerOn({ connect: proxy.connectString, sessionTimeout: 60_000, commandTimeout: '4s' });
  const next = await serviceOn(server.connectString);
  await until('a connection', () => worker.ask('acquire', 'k', {}));
  await worker.ask('release', 'k');

  proxy.drop('replies');
  const outcome = worker.ask('acquire', 'k', {}).catch((error: unknown) => error);
  await untilQueued(server, 'k', 1);
  proxy.drop('both'); // a request to close the session would be lost
  expect(await outcome).toMatchObject({ name: 'LockUnavailableError' });

  await sleep(2_500); // an idle process would close its session within a second
  proxy.cut();
  await proxy.restore();

  await expect(next.run('k', () => 'ran', { waitTimeout: '30s' })).resolves.toBe('ran');
});

describe('close()', () => {
  it('leaves no session, no node and no connection', async () => {
    const { server } = zookeeper;
    const locks = await serviceOn({ connect: server.connectString, sessionTimeout: 60_000 });
    const operatorsView = async () => [await sessionsOn(server), await nodesOn(server), await clientsOf()];
    await locks.run('k', async () => expect(await clientsOf()).toBe(1));
    const lock = await locks.acquire('j');
    await lock.release();
    expect(await timed(() => locks.close())).toBeLessThan(10_000); // far less than the session timeout of 60 s
    await until('nobody', async () => String(await operatorsView()) === String([[], [], 0]), 10_000);
  });

  it('frees the lock of a section that goes on, but not before its deadline', async () => {
    const { server } = zookeeper;
    const sessionTimeout = 8_000;
    const locks = await serviceOn({ connect: server.connectString, sessionTimeout }, { shutdownTimeout: 100 });
    const next = await serviceOn(server.connectString);
    let end = (): void => undefined;
    let validUntil = 0;
    const body = locks.run('k', async (lock) => {
      await sleep(SESSION); // long enough for a renewal
      validUntil = systemClock.now() + lock.remainingTime();
      await new Promise<void>((resolve) => (end = resolve));
    });
    body.catch(() => undefined);
    await untilQueued(server, 'k', 1);
    const waiting = next.acquire('k');
    await until('a body that runs', () => validUntil > 0);
    await locks.close();
    await untilQueued(server, 'k', 2);
    const lock = await waiting;
    expect(systemClock.now()).toBeGreaterThan(validUntil - 5);
    expect(systemClock.now()).toBeLessThan(validUntil + sessionTimeout + 10_000);
    end();
    await expect(body).rejects.toThrow();
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it('lets the process end by itself, even if it holds a lock and waits for another', async () => {
    const { server } = zookeeper;
    const options = { connect: server.connectString, commandTimeout: '60s' }; // a leftover timer would delay the exit by 60 s
    const worker = await workerOn(options, { shutdownTimeout: 100 });
    const holder = await serviceOn(server.connectString);
    const lock = await holder.acquire('j');
    await worker.ask('acquire', 'k', {});
    void worker.ask('acquire', 'j', {});
    await untilQueued(server, 'j', 2);
    expect(await timed(() => worker.close())).toBeLessThan(20_000);
    expect(worker.uncaught).toEqual([]);
    await (await holder.acquire('k', { waitTimeout: '20s' })).release();
    await untilQueued(server, 'j', 1);
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it.each(['cut', 'drop'] as const)('ends soon while ZooKeeper cannot be reached: %s', async (fault) => {
    const proxy = await proxyOf(zookeeper.server);
    const options = { connect: proxy.connectString, commandTimeout: '4s' };
    const worker = await workerOn(options, { shutdownTimeout: 100 });
    await worker.ask('acquire', 'k', {});
    if (fault === 'cut') proxy.cut();
    else proxy.drop('both');
    await worker.ask('release', 'k');
    expect(await timed(() => worker.close())).toBeLessThan(20_000);
    expect(worker.uncaught).toEqual([]);
  });

  it('allows the backend to be used again, in a new session', async () => {
    const { server } = zookeeper;
    const backend = zookeeperBackend({ connect: server.connectString, sessionTimeout: 30_000, commandTimeout: '30s' });
    const tokens: bigint[] = [];
    for (let i = 0; i < 3; i++) {
      const locks = new LockService({ backend, ttl: SESSION });
      await locks.open();
      tokens.push(await locks.run('k', async ({ fencingToken }) => fencingToken));
      await locks.close();
      await until('no session', async () => (await sessionsOn(server)).length === 0, 10_000);
    }
    expect(tokens[1]).toBeGreaterThan(tokens[0]!);
    expect(tokens[2]).toBeGreaterThan(tokens[1]!);
  });
});
