// The end of a session whose budget is full. Each test waits for the session's timeout.
import { until, untilRenewed } from '../../support/servers/until';
import { expectSessionFull, longKey, longKeys, ROOM, SESSION_FULL } from './long-keys';
import { nodesOn, serviceOn, useZooKeeper, workerOn } from './support';

const zookeeper = useZooKeeper();
const target = () => ({ connect: zookeeper.server.connectString, sessionTimeout: 20_000, commandTimeout: 60_000 });
const INIT = { ttl: 20_000 };

it('the server restarts after a process that has asked for 3 MB of nodes is killed', async () => {
  const { server } = zookeeper;
  const worker = await workerOn(target(), INIT);
  await Promise.all(longKeys(1_000).map((key) => worker.ask('acquire', key, {}).catch(expectSessionFull)));

  await worker.kill();
  await until('the end of the session', async () => (await nodesOn(server)).length === 0);
  await server.kill();
  await server.start();

  const locks = await serviceOn(target(), INIT);
  expect(await locks.tryRun(longKey(0), () => 'free')).toEqual({ ran: true, result: 'free' });
});

it('a full session renews its locks, and its shutdown does not release those with minHold', async () => {
  const warn = jest.fn();
  const locks = await serviceOn(target(), { ...INIT, warn });
  const held = await locks.acquire(longKey(0));
  await locks.run(longKeys(ROOM - 1, 1), () => undefined, { minHold: '10m' });
  await expect(locks.acquire(longKey(ROOM))).rejects.toThrow(SESSION_FULL);

  await untilRenewed(held);
  await held.release();
  await locks.close();

  await until('the deletion of duplicates', async () => (await nodesOn(zookeeper.server)).length === ROOM - 1);
  expect(warn).not.toHaveBeenCalled();
});
