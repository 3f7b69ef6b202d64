// The limit on the size of a session. unit/backlog.test.ts tests its effect on bursts, and full-session.test.ts the session's end.
import { randomUUID } from 'node:crypto';
import { zookeeperBackend } from '../../../lib/backends/zookeeper';
import type { ClaimNode } from '../../../lib/backends/zookeeper/claim-node';
import { Code, Flags } from '../../../lib/backends/zookeeper/client';
import { ZooKeeperError } from '../../../lib/backends/zookeeper/failures';
import { NodeBudget } from '../../../lib/backends/zookeeper/node-budget';
import { Requests } from '../../../lib/backends/zookeeper/requests';
import type { Claim } from '../../../lib/core/backend';
import type { LockService } from '../../../lib/core/lock-service';
import { until } from '../../support/servers/until';
import { expectSessionFull, fill, longKey, longKeys, NODE_SIZE, ROOM, SESSION_FULL } from './long-keys';
import { nodesOn, operatorOn, proxyOf, serviceOn, untilQueued, useZooKeeper } from './support';

const LONG = { sessionTimeout: 30_000, commandTimeout: '1m' } as const;
const CONNECTION_LOSS = new ZooKeeperError(Code.connectionLoss, 'request', '/');

const zookeeper = useZooKeeper();
const open = (connect = zookeeper.server.connectString) =>
  serviceOn({ connect, ...LONG }, { ttl: 30_000, waitTimeout: '5m', warn: () => undefined });
const untilNodes = (count: number) =>
  until(`${count} nodes`, async () => (await nodesOn(zookeeper.server)).length === count);

let add: jest.SpyInstance;
/** Returns the session that has most recently requested a node. */
const latestSession = () => (add.mock.lastCall as [ClaimNode])[0].session;

beforeEach(() => void (add = jest.spyOn(NodeBudget.prototype, 'add')));
afterEach(() => void jest.restoreAllMocks());

describe('a full session', () => {
  it('refuses a call with cause and remedy, and has the same room after its locks are released', async () => {
    const locks = await open();
    const held = await fill(locks);
    expect(held).toHaveLength(ROOM);

    await expect(locks.tryRun(longKey(9_999), () => undefined)).rejects.toThrow(
      `${SESSION_FULL}: it has the nodes of ${ROOM} holders and waiters, and a larger session could prevent the servers from ` +
        'restarting. Hold or wait for fewer locks at a time: see node_modules/nestlock/docs/backends/zookeeper.md#locks-per-process.',
    );

    await Promise.all(held.map((lock) => lock.release()));
    expect(await fill(locks)).toHaveLength(ROOM);
  });

  it('counts the chroot', async () => {
    const chroot = '/'.padEnd(500, 'c');
    const operator = await operatorOn(zookeeper.server);
    await operator.create(chroot, '', 0);

    const held = await fill(await open(zookeeper.server.connectString + chroot));
    expect(held).toHaveLength(Math.floor(1_400_000 / (NODE_SIZE + chroot.length)));
  });

  it('lets the event loop run before it refuses a call', async () => {
    const locks = await open();
    await fill(locks);

    const onTurn = jest.fn();
    setImmediate(onTurn);
    await locks.acquire(longKey(9_999)).catch(expectSessionFull);
    expect(onTurn).toHaveBeenCalled();
  });

  it('releases the keys of a call that is refused halfway, and serves the next call at once', async () => {
    const locks = await open();
    const work = jest.fn();
    await expect(locks.run(longKeys(ROOM + 1), work)).rejects.toThrow(SESSION_FULL);

    expect(await locks.run(longKey(9_999), () => 'ran')).toBe('ran');
    expect(work).not.toHaveBeenCalled();
    await untilNodes(0);
  });

  it('counts nodes whose deletion is unconfirmed, up to a higher limit', async () => {
    const locks = await open();
    const held = await fill(locks);
    const remove = jest.spyOn(Requests.prototype, 'remove').mockRejectedValue(CONNECTION_LOSS);
    const releasing = Promise.all(held.map((lock) => lock.release()));

    const more = await fill(locks, 1_000);
    remove.mockRestore();
    await releasing;

    expect(ROOM + more.length).toBe(Math.floor(1_800_000 / NODE_SIZE));
    expect(await fill(locks, 2_000)).toHaveLength(ROOM - more.length);
  });

  it('keeps a waiter whose node an operator has deleted, and counts its new node once', async () => {
    const [locks, other, operator] = [await open(), await open(), await operatorOn(zookeeper.server)];
    const busy = await other.acquire(longKey(9_999));
    const waiting = locks.acquire(longKey(9_999));
    await untilNodes(2);
    const waiter = (add.mock.lastCall as [ClaimNode])[0];
    await fill(locks);

    await until('the name of the node', () => waiter.name);
    await operator.delete_(waiter.path, -1);
    await busy.release();
    await (await waiting).release();

    expect(await fill(locks, 1_000)).toHaveLength(1);
  });

  it('is followed by a session with the whole budget', async () => {
    const locks = await open();
    await fill(locks);

    latestSession().end();
    expect(await fill(locks, 1_000)).toHaveLength(ROOM);
  });
});

describe('a node stops counting', () => {
  const untilEmpty = () => until('an empty budget', () => latestSession().budget.count === 0, 60_000);
  const work = () => undefined;

  const scenarios: Record<string, (locks: LockService, other: LockService) => Promise<unknown>> = {
    'after its critical section has failed': (locks) =>
      expect(locks.run('k', () => Promise.reject(new Error('failed')))).rejects.toThrow('failed'),
    'if tryRun finds the lock busy': (locks, other) => other.run('k', () => locks.tryRun('k', work)),
    'after waitTimeout': (locks, other) =>
      other.run('k', () =>
        expect(locks.run('k', work, { waitTimeout: 50 })).rejects.toHaveProperty('code', 'LOCK_TIMEOUT'),
      ),
    async 'after an abort'(locks, other) {
      await other.acquire('k', { onShutdown: 'release' });
      const controller = new AbortController();
      const waiting = locks.run('k', work, { signal: controller.signal });
      await untilQueued(zookeeper.server, 'k', 2);
      controller.abort(new Error('enough'));
      await expect(waiting).rejects.toThrow('enough');
    },
    async 'when its holder notices a force-release'(locks, other) {
      const lock = await locks.acquire('k');
      await other.free('k');
      await until('the loss', () => !lock.held);
    },
    async 'if its release finds it deleted'(locks, other) {
      const lock = await locks.acquire('k');
      await other.free('k');
      await lock.release();
    },
    async 'if the server rejects its creation'(locks) {
      await locks.run('creates the root', work);
      const operator = await operatorOn(zookeeper.server);
      await operator.create('/nestlock/nestlock:childless', '', Flags.ephemeral);
      await expect(locks.run('childless', work)).rejects.toThrow('ZooKeeper refused the lock');
    },
  };

  it.each(Object.entries(scenarios))('%s', async (_, play) => {
    await play(await open(), await open());
    await untilEmpty();
  });

  it('only after the reconnection, if its create request or the reply was lost', async () => {
    const proxy = await proxyOf(zookeeper.server);
    const locks = await serviceOn({ ...LONG, connect: proxy.connectString, sessionTimeout: 15_000 }, { ttl: 15_000 });
    await locks.run('k', work, { confirmRelease: true });
    const session = latestSession();

    for (const direction of ['requests', 'replies'] as const) {
      proxy.drop(direction);
      const controller = new AbortController();
      const acquiring = locks.acquire('k', { signal: controller.signal });
      await until('the request', () => session.budget.count === 1);
      if (direction === 'replies') await untilNodes(1);
      controller.abort(new Error('enough'));
      await expect(acquiring).rejects.toThrow('enough');

      proxy.cut();
      await until('the disconnection', () => !session.isUsable);
      expect(session.budget.count).toBe(1);

      await proxy.restore();
      await untilEmpty();
      expect(await nodesOn(zookeeper.server)).toEqual([]);
    }
  });
});

describe('a holder that asks again', () => {
  async function holder() {
    const backend = zookeeperBackend({ connect: zookeeper.server.connectString, ...LONG });
    const claim: Claim = {
      ...{ key: 'k', holder: randomUUID(), mode: 'exclusive', permits: 1, ttl: 30_000 },
      ...{ fences: 1, wait: false, signal: new AbortController().signal, contended() {} },
    };
    const grants = [await backend.acquire(claim)];

    return {
      ask: async () => grants.push(await backend.acquire(claim)),
      async [Symbol.asyncDispose]() {
        for (const grant of grants) await grant?.release({ ok: true });
        await backend.close!();
      },
    };
  }

  it('has its duplicate node counted until that is deleted', async () => {
    await using asker = await holder();
    const { budget } = latestSession();
    const remove = jest.spyOn(Requests.prototype, 'remove').mockRejectedValue(CONNECTION_LOSS);
    await asker.ask();
    const count = budget.count;
    remove.mockRestore();

    expect(count).toBe(3); // both grants count the node that they share
    await until('the deletion of the duplicate', () => budget.count === 2);
  });

  it('creates no third node if the connection is lost while it chooses among two', async () => {
    await using asker = await holder();
    jest.spyOn(Requests.prototype, 'ownerOf').mockRejectedValueOnce(CONNECTION_LOSS);
    const create = jest.spyOn(Requests.prototype, 'create');
    await asker.ask();

    expect(create.mock.calls.filter(([, , flags]) => flags === Flags.ephemeralSequential)).toHaveLength(1);
  });
});
