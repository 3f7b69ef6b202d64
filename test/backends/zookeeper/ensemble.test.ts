import { setTimeout as sleep } from 'node:timers/promises';
import { LockUnavailableError } from '../../../lib/core/errors';
import { acquireInPhases, keysFor } from '../../support/faults/renewal-cycle';
import { until, untilRenewed } from '../../support/servers/until';
import type { ZooKeeperServer } from '../../support/servers/zookeeper';
import { untilQueued, nodesOn, serviceOn, sessionsOn, useEnsemble, workerOn } from './support';

// Without proxies between the servers: closing a client blocks this process, which would stall them and cause further elections.
const zookeeper = useEnsemble({ isolable: false });
/** The session timeout, in ms. A third of it must cover a leader election, which takes several seconds on a busy machine. */
const SESSION = 40_000;
const init = { ttl: SESSION, waitTimeout: '5m' };

/** Returns options for a service that tries this server first. */
function preferring(server: ZooKeeperServer) {
  const others = zookeeper.ensemble.servers.filter((each) => each !== server);
  const connect = [server, ...others].map(({ connectString }) => connectString).join();
  return { connect, sessionTimeout: SESSION, commandTimeout: '20s', options: { host_order_deterministic: true } };
}

async function connectionsTo(server: ZooKeeperServer): Promise<number> {
  return [...(await server.fourLetter('cons')).matchAll(/sid=0x/g)].length;
}

describe('when one of three servers is killed', () => {
  it.each(['leader', 'follower'])(
    'the clients of the %s keep their sessions, their locks and their places in the queue',
    async (mode) => {
      const { ensemble } = zookeeper;
      const victim = mode === 'leader' ? await ensemble.leader() : (await ensemble.followers())[0]!;
      const survivors = ensemble.servers.filter((each) => each !== victim);
      const holder = await workerOn(preferring(victim), init);
      const [first, second] = [
        await serviceOn(preferring(victim), init),
        await serviceOn(preferring(survivors[0]!), init),
      ];
      const tokens = [BigInt(await holder.ask('acquire', 'k', {}))];
      const shared = await first.acquire('shared', { mode: 'shared' });
      const waiting = [first.acquire('k')];
      await untilQueued(victim, 'k', 2);
      waiting.push(second.acquire('k'));
      await untilQueued(await ensemble.leader(), 'k', 3);
      const before = await nodesOn(await ensemble.leader());
      // Wait until unused sessions have expired, and only the sessions of the three clients remain.
      const sessions = await until('three sessions', async () => {
        const all = await sessionsOn(await ensemble.leader());
        return all.length === 3 && all;
      });
      expect(await connectionsTo(victim)).toBe(2);

      await victim.kill();
      const leader = await ensemble.leader();
      await until('all connections', async () => {
        const counts = await Promise.all(survivors.map(connectionsTo)); // a client may have moved to either server
        return counts[0]! + counts[1]! === 3;
      });
      await sleep(SESSION); // by now, every lock depends on renewals made after the kill
      expect(await holder.ask('find', 'k')).toMatchObject({ held: true, aborted: false });
      expect(shared.held).toBe(true);
      expect(await nodesOn(leader)).toEqual(before);
      expect((await sessionsOn(leader)).sort()).toEqual(sessions.sort());

      await holder.ask('release', 'k');
      for (const next of waiting) {
        const lock = await next;
        expect(lock.fencingToken).toBeGreaterThan(tokens.at(-1)!);
        tokens.push(lock.fencingToken);
        await lock.release();
      }
      await shared.release();
    },
  );
});

describe('when one of three servers goes silent', () => {
  // The followers give up a silent leader after `syncLimit`, 5 s here. A third of the session timeout must cover that and the election.
  // On a busy machine, a slow heartbeat also delays the move to another server.
  const sessionTimeout = 60_000;
  const modes = ['follower', 'leader'];

  it.each(modes)('the clients of the %s keep their locks and their places in the queue', async (mode) => {
    const { ensemble } = zookeeper;
    const victim = mode === 'leader' ? await ensemble.leader() : (await ensemble.followers())[0]!;
    const open = () => serviceOn({ ...preferring(victim), sessionTimeout }, { ...init, ttl: sessionTimeout });
    const locks = await acquireInPhases('k', sessionTimeout / 6, async (each) => (await open()).acquire(each));
    const key = keysFor('k')[0]!;
    const waiting = (await open()).acquire(key);
    await untilQueued(victim, key, 2);
    const before = await nodesOn(victim);
    expect(await connectionsTo(victim)).toBe(locks.length + 1);

    victim.pause();
    try {
      await Promise.all(locks.map(untilRenewed));
    } finally {
      victim.resume();
    }
    // The old server now reads the requests that it had received, and finds their connections closed. That must not end the sessions.
    await Promise.all(locks.map(untilRenewed));
    expect((await nodesOn(await ensemble.leader())).sort()).toEqual(before.sort());
    for (const lock of locks) await lock.release();
    await (await waiting).release();
  });
});

it('without a majority, locks are unavailable; afterwards, held locks and waiters are still there', async () => {
  const { ensemble } = zookeeper;
  const { connectString: connect } = ensemble;
  const holder = await serviceOn({ connect, sessionTimeout: 30_000, commandTimeout: '4s' }, { ttl: 30_000 });
  const lock = await holder.acquire('k');
  const waiting = holder.acquire('k', { waitTimeout: '90s' });
  const nodes = await untilQueued(await ensemble.leader(), 'k', 2);
  // Until the waiter watches the preceding node, a lost connection could still make its claim fail.
  await until('a watch', async () => {
    const watches = await Promise.all(ensemble.servers.map((server) => server.fourLetter('wchp')));
    return nodes.some((node) => watches.join().includes(node));
  });
  const victims = await ensemble.followers();
  await Promise.all(victims.map((server) => server.kill()));
  await expect(holder.acquire('other')).rejects.toThrow(LockUnavailableError);
  expect(lock.held).toBe(true);
  await Promise.all(victims.map((server) => server.start()));
  await until('locks again', () => holder.run('other', () => true));
  expect(lock.held).toBe(true);
  await lock.release();
  await (await waiting).release();
});
