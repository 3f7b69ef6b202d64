import { setTimeout as sleep } from 'node:timers/promises';
import { Code } from '../../../lib/backends/zookeeper/client';
import { ZooKeeperError } from '../../../lib/backends/zookeeper/failures';
import { Requests } from '../../../lib/backends/zookeeper/requests';
import { until } from '../../support/servers/until';
import {
  untilQueued,
  nodesOn,
  operatorOn,
  proxyOf,
  serviceOn,
  SESSION,
  sessionsOn,
  timed,
  useZooKeeper,
} from './support';

const zookeeper = useZooKeeper();
const ANY = -1;

describe('when an operator', () => {
  it.each(['exclusive', 'shared'] as const)('deletes the node of a holder, its signal aborts: %s', async (mode) => {
    const { server } = zookeeper;
    const [one, other] = [await serviceOn(server.connectString), await serviceOn(server.connectString)];
    const operator = await operatorOn(server);
    const run = one.run(
      'k',
      async (lock) => {
        const [node] = await untilQueued(server, 'k', 1);
        await operator.delete_(node!, ANY);
        const took = await timed(() => until('the news', () => lock.signal.aborted));
        // The holder notices the deletion at its first renewal. After that renewal, it watches its node and notices a deletion at once.
        expect(took).toBeLessThan(SESSION);
        return lock.fencingToken;
      },
      { mode },
    );
    await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'stolen' });
    await other.run('k', () => undefined);
    await one.run('k', () => undefined);
  });

  it('deletes the node of a holder after a renewal, its signal aborts at once', async () => {
    const { server } = zookeeper;
    const locks = await serviceOn({ connect: server.connectString, sessionTimeout: 20_000 }, { ttl: 15_000 });
    const operator = await operatorOn(server);
    const lock = await locks.acquire('k');
    const [node] = await untilQueued(server, 'k', 1);
    await until('a watch', async () => (await server.fourLetter('wchp')).includes(node!));
    await operator.delete_(node!, ANY);
    expect(await timed(() => until('the news', () => lock.signal.aborted))).toBeLessThan(4_000);
    expect(lock.signal.reason).toMatchObject({ reason: 'stolen' });
    expect(lock.held).toBe(false);
    await lock.release();
  });

  it('deletes the node of a holder after a reconnection, its signal aborts', async () => {
    const { server } = zookeeper;
    const proxy = await proxyOf(server);
    const locks = await serviceOn({ connect: proxy.connectString, sessionTimeout: 10_000 }, { ttl: 10_000 });
    const operator = await operatorOn(server);
    const lock = await locks.acquire('k');
    const [node] = await untilQueued(server, 'k', 1);
    const isWatched = async (): Promise<boolean> => (await server.fourLetter('wchp')).includes(node!);
    await until('a watch', isWatched);
    proxy.cut();
    await until('no watch', async () => !(await isWatched()));
    await proxy.restore();
    await until('a watch', isWatched);
    await operator.delete_(node!, ANY);
    await until('the news', () => lock.signal.aborted);
    await lock.release();
  });

  it('writes to the node of a holder, it keeps the lock and goes on watching its node', async () => {
    const { server } = zookeeper;
    const locks = await serviceOn(server.connectString);
    const operator = await operatorOn(server);
    const lock = await locks.acquire('k');
    const [node] = await untilQueued(server, 'k', 1);
    for (let i = 0; i < 3; i++) {
      await until('a watch', async () => (await server.fourLetter('wchp')).includes(node!));
      await operator.set(node!, 'mine', ANY);
    }
    await until('a watch', async () => (await server.fourLetter('wchp')).includes(node!));
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it('deletes the node of a waiter, it queues again', async () => {
    const { server } = zookeeper;
    const services = [];
    for (let i = 0; i < 3; i++) services.push(await serviceOn(server.connectString));
    const operator = await operatorOn(server);
    const lock = await services[0]!.acquire('k');
    const served: number[] = [];
    const waiting: Promise<unknown>[] = [];
    for (const i of [1, 2]) {
      waiting.push(services[i]!.run('k', () => served.push(i)));
      await untilQueued(server, 'k', i + 1);
    }
    await operator.delete_((await untilQueued(server, 'k', 3))[1]!, ANY);
    await sleep(300); // lets the last waiter reread the queue; it must keep waiting for the holder
    expect(served).toEqual([]);
    await lock.release();
    await Promise.all(waiting);
    expect(served).toEqual([2, 1]); // the first waiter noticed the deletion only when the holder released
  });

  it('deletes a lock with all its nodes, holders learn it, waiters get the lock, and tokens increase', async () => {
    const { server } = zookeeper;
    const services = [];
    for (let i = 0; i < 3; i++) services.push(await serviceOn(server.connectString));
    const operator = await operatorOn(server);
    const lock = await services[0]!.acquire('k');
    const waiting = [services[1]!.acquire('k')];
    await untilQueued(server, 'k', 2);
    waiting.push(services[2]!.acquire('k'));
    const nodes = await untilQueued(server, 'k', 3);
    await Promise.all([...nodes, '/nestlock/nestlock:k'].map((path) => operator.delete_(path, ANY)));
    const tokens: bigint[] = [];
    await Promise.all(
      waiting.map(async (each) => {
        const next = await each;
        tokens.push(next.fencingToken);
        await sleep(100);
        expect(next.held).toBe(true);
        await next.release();
      }),
    );
    expect(tokens[0]).toBeGreaterThan(lock.fencingToken);
    expect(tokens[1]).toBeGreaterThan(tokens[0]!);
    await until('the news', () => lock.signal.aborted);
    await lock.release();
  });

  it('deletes the nodes that prove sessions, they are created again, and no lock is lost', async () => {
    const { server } = zookeeper;
    const locks = await serviceOn(server.connectString);
    const operator = await operatorOn(server);
    const lock = await locks.acquire('k');
    const proofs = (): Promise<string[]> => operator.get_children('/nestlock/%sessions', false);
    for (let i = 0; i < 3; i++) {
      const [proof] = await until('a proof', async () => (await proofs()).length === 1 && proofs());
      const both = [`/nestlock/%sessions/${proof}`, ...(i === 1 ? ['/nestlock/%sessions'] : [])];
      // Send the deletions together, so that the parent is deleted before the backend creates a new session node in it.
      await Promise.all(both.map((path) => operator.delete_(path, ANY)));
    }
    await until('a proof', async () => (await proofs()).length === 1);
    await sleep(SESSION);
    expect(lock.held).toBe(true);
    expect(await sessionsOn(server)).toHaveLength(2);
    await lock.release();
    await locks.run('k', () => undefined);
  });
});

it('free() whose answer was lost does not end the lock of the next holder when it is repeated', async () => {
  const { server } = zookeeper;
  const connect = { connect: server.connectString };
  const [holder, next, operator] = [await serviceOn(connect), await serviceOn(connect), await serviceOn(connect)];
  const stuck = await holder.acquire('k');
  const waiting = next.acquire('k');
  const [, second] = await untilQueued(server, 'k', 2);
  const { remove } = Requests.prototype;
  const spy = jest.spyOn(Requests.prototype, 'remove').mockImplementationOnce(async function (this: Requests, path) {
    await remove.call(this, path);
    throw new ZooKeeperError(Code.connectionLoss, 'delete', path);
  });
  await expect(operator.free('k').finally(() => spy.mockRestore())).resolves.toBe(true);
  expect(await nodesOn(server, 'k')).toEqual([second]);
  await Promise.all([stuck.release(), (await waiting).release()]);
});
