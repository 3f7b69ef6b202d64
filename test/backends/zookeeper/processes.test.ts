import { setTimeout as sleep } from 'node:timers/promises';
import { untilQueued, serviceOn, stamp, useZooKeeper, workerOn } from './support';

const zookeeper = useZooKeeper();

describe('a process that is stopped for longer than its session', () => {
  it('does not take a lock that it was granted and has lost meanwhile', async () => {
    const { server } = zookeeper;
    const stopped = await workerOn(server.connectString);
    const holder = await serviceOn(server.connectString);
    const lock = await holder.acquire('k');
    const late = stopped.ask('acquire', 'k', {});
    await untilQueued(server, 'k', 2);
    stopped.signal('SIGSTOP');
    await lock.release(); // the stopped process's node is now first in the queue
    const next = await holder.acquire('k');
    stopped.signal('SIGCONT');
    await untilQueued(server, 'k', 2);
    const released = stamp();
    await next.release();
    expect(BigInt(await late)).toBeGreaterThan(next.fencingToken);
    await stopped.ask('release', 'k');
    expect(BigInt((await stopped.ask('observed', 'k')).since)).toBeGreaterThan(BigInt(released));
  });
});

describe('a process whose event loop is blocked', () => {
  it('for less than its session keeps its lock, and its calls succeed', async () => {
    const sessionTimeout = 12_000;
    const options = { connect: zookeeper.server.connectString, sessionTimeout, commandTimeout: 1_500 };
    const worker = await workerOn(options, { ttl: sessionTimeout });
    const token = BigInt(await worker.ask('acquire', 'k', {}));
    const asked = worker.ask('acquire', 'j', {});
    const state = await worker.ask('block', 'k', 3_000);
    expect(state).toMatchObject({ held: true, aborted: false });
    expect(BigInt(await asked)).toBeGreaterThan(token);
    await sleep(sessionTimeout);
    expect(await worker.ask('find', 'k')).toMatchObject({ held: true });
    for (const key of ['k', 'j']) await worker.ask('release', key);
  });
});
