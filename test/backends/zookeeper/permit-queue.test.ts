import { until } from '../../support/servers/until';
import { untilQueued, operatorOn, serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

it('a waiter for a permit whose node is deleted queues again, and gets the permit', async () => {
  const { server } = zookeeper;
  const holder = await serviceOn(server.connectString);
  const waiter = await serviceOn(server.connectString);
  const operator = await operatorOn(server);
  const held = await holder.acquire('k', { permits: 1 });
  const waiting = waiter.acquire('k', { permits: 1 });
  for (let i = 0; i < 2; i++) {
    const [, node] = await untilQueued(server, 'k', 2);
    await operator.delete_(node!, -1);
    await until('another node', async () => (await untilQueued(server, 'k', 2))[1] !== node);
  }
  await held.release();
  await (await waiting).release();
});
