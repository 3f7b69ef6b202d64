import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/servers/until';
import type { ZooKeeperServer } from '../../support/servers/zookeeper';
import { expectNoOverlap, untilQueued, SESSION, useEnsemble, workerOn } from './support';

// A follower tolerates a silent leader for 16 s, and keeps serving reads during that time.
const zookeeper = useEnsemble({ tickTime: 100, syncLimit: 160 });

async function sides(): Promise<{ follower: ZooKeeperServer; others: string }> {
  const { ensemble } = zookeeper;
  const [follower] = await ensemble.followers();
  const others = ensemble.servers.filter((server) => server !== follower).map(({ connectString }) => connectString);
  return { follower: follower!, others: others.join() };
}

describe('a holder whose server is cut off from the others', () => {
  it('loses its lock before the next holder gets it', async () => {
    const sessionTimeout = 5_000;
    const { ensemble } = zookeeper;
    const { follower, others } = await sides();
    const holder = await workerOn({ connect: follower.connectString, sessionTimeout }, { ttl: sessionTimeout });
    const next = await workerOn({ connect: others, sessionTimeout }, { ttl: sessionTimeout });
    const token = BigInt(await holder.ask('acquire', 'k', {}));
    const observed = holder.ask('observed', 'k');
    const waiting = next.ask('acquire', 'k', {});
    await untilQueued(await ensemble.leader(), 'k', 2);
    await sleep(sessionTimeout); // after this time, the lock is only still held if it was renewed
    expect(await holder.ask('find', 'k')).toMatchObject({ held: true });

    ensemble.isolate(follower);
    const nextToken = BigInt(await waiting);
    expect(nextToken).toBeGreaterThan(token);
    // The follower still serves clients, which shows that the holder detected the loss without its connection being closed.
    expect(await follower.serves()).toBe(true);
    const lost = await observed;
    void next.ask('release', 'k');
    expectNoOverlap(lost, (await next.ask('observed', 'k')).since);
    expect(lost.error).toBe('LockLostError');

    await ensemble.heal(follower);
    await holder.ask('release', 'k');
    await until('locks again', () => holder.ask('acquire', 'k', {}).then(() => true));
    await holder.ask('release', 'k');
  });
});

it('a holder whose leader is cut off loses its lock before the next holder gets it', async () => {
  const { ensemble } = zookeeper;
  const leader = await ensemble.leader();
  const others = ensemble.servers.filter((server) => server !== leader).map(({ connectString }) => connectString);
  const holder = await workerOn(leader.connectString);
  const next = await workerOn({ connect: others.join(), commandTimeout: '60s' }, { waitTimeout: '70s' });
  const token = BigInt(await holder.ask('acquire', 'k', {}));
  const observed = holder.ask('observed', 'k');
  await sleep(SESSION);
  ensemble.isolate(leader);
  expect(await ensemble.leader()).not.toBe(leader); // the others elect a new leader after their timeout
  expect(BigInt(await next.ask('acquire', 'k', {}))).toBeGreaterThan(token);
  const lost = await observed;
  void next.ask('release', 'k');
  expectNoOverlap(lost, (await next.ask('observed', 'k')).since);
  await ensemble.heal(leader);
  await holder.ask('release', 'k');
  await until('locks again', () => holder.ask('acquire', 'k', {}).then(() => true));
  await holder.ask('release', 'k');
});
